"""Paths of the test files that belong to source files.

The place follows from the source's path alone, so that every fold of a job log, every tester and
every rerun name the same file.
"""

import hashlib
import re
import shlex

_PLAIN = re.compile(r"[a-z0-9]+(?:/[a-z0-9]+)*\.py\Z")
"""Matches paths that stay distinct on every file system when their slashes become underscores."""
_PLAIN_MAX = 120
_SLUG_MAX = 100
_HASH_LENGTH = 12


def fill_test_command(command: str, path: str) -> str:
    """Return a job's `test_command` for one test file."""
    return command.replace("{python}", "python3").replace("{path}", shlex.quote(path))


def test_path_for(path: str, test_directory: str) -> str:
    """Return the path of the test file for `path`. No two paths share one.

    `docutils/parsers/rst/states.py` in `tests/convoy` gives
    `tests/convoy/test_docutils_parsers_rst_states.py`. A path with other characters than lower-case
    letters and digits could give the name of another path: its name ends in a hash of the path.

    Args:
        path: the source file, normalised (`paths.normalise`).
        test_directory: where tests are put, normalised.
    """
    if _PLAIN.match(path) and len(path) <= _PLAIN_MAX:
        name = path.removesuffix(".py").replace("/", "_")
    else:
        slug = re.sub(r"[^a-z0-9]+", "_", path.removesuffix(".py").lower()).strip("_")
        digest = hashlib.sha256(path.encode()).hexdigest()[:_HASH_LENGTH]
        # A plain name holds no two underscores in a row, so this can't be one.
        name = f"{slug[:_SLUG_MAX]}__{digest}"
    return f"{test_directory}/test_{name}.py"


# A test module that imports it by name must not have it collected as a test.
test_path_for.__test__ = False  # type: ignore[attr-defined]
