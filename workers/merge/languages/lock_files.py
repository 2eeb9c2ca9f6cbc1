"""Recognises the lock files of package managers, such as uv.lock, by their names.

The structural merge skips them, since the merge of two lock files may list versions that don't work together.
"""

import re

REGENERATE = "take one side, and generate it again with the package manager"

_LOCK_FILE = re.compile(
    r"(?:\.lock(?:b|file)?|[.-]lock\.(?:json|ya?ml|toml|hcl)|shrinkwrap\.(?:json|yaml)"
    r"|(?:^|/)(?:go(?:\.work)?\.sum|pylock(?:\.[^./]+)?\.toml|(?:Package|Cartfile)\.resolved))$"
)


def is_lock_file(path: str) -> bool:
    return bool(_LOCK_FILE.search(path))
