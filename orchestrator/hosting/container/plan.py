"""Decides what the container of a repository gets from the user's machine."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from codeconvoy.schemas.errors import BadInput

DATA = "/var/lib/codeconvoy"
HOME = "/home/.convoy"

_PASSED = re.compile(
    r"(?:CONVOY|ANTHROPIC|CLAUDE_CODE|CODEX|OPENAI|GEMINI|GOOGLE|GCLOUD|CLOUD_ML|VERTEX|AWS|AZURE)_\w+"
    r"|(?:GH|GITHUB|GITLAB|GITEA)_\w+|\w+_(?:KEY|TOKEN|BASE_URL)|(?i:(?:https?|all|no)_proxy)"
    r"|GIT_(?:AUTHOR|COMMITTER)_(?:NAME|EMAIL)|TERM|COLORTERM|NO_COLOR|COLUMNS|TZ|CI"
)
_NOT_PASSED = ("CONVOY_DATA", "CONVOY_CACHE", "CODEX_HOME")
"""These name folders that the container has in other places."""
_NAMING_FILES = (
    *("CONVOY_ROLES", "SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS", "CODEX_CA_CERTIFICATE", "AWS_CA_BUNDLE"),
    *("CLAUDE_CODE_CLIENT_CERT", "CLAUDE_CODE_CLIENT_KEY", "GOOGLE_APPLICATION_CREDENTIALS"),
    *("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_WEB_IDENTITY_TOKEN_FILE"),
)
_ACCOUNT_FOLDERS = {".claude": "CLAUDE_CONFIG_DIR", ".codex": "CODEX_HOME", ".aws": "", ".config/gcloud": ""}
"""With the variable that moves each. Without a gateway's setting, its key would go to the vendor."""
_MANAGED_FOLDERS = {
    "/etc/claude-code": "/etc/claude-code",
    "/Library/Application Support/ClaudeCode": "/etc/claude-code",
    "/etc/codex": "/etc/codex",
}


@dataclass(frozen=True, slots=True)
class ContainerPlan:
    """The container of one repository."""

    name: str
    """Also the name of its volume."""
    mounts: Sequence[str]
    """Values of the engine's option --volume."""
    variables: Mapping[str, str]


def plan_container(
    top: Path, git_directory: Path, environment: Mapping[str, str], exists: Callable[[Path], bool]
) -> ContainerPlan:
    """Plan the container for the work tree `top`, whose objects and branches are in `git_directory`.

    Raises:
        BadInput: a path can't be mounted.
    """
    slug = re.sub(r"[^a-z0-9]+", "-", top.name.lower())[:30].strip("-")
    name = f"convoy-{slug}-{sha256(bytes(top)).hexdigest()[:8]}"
    written = [top] if git_directory.is_relative_to(top) else [top, git_directory]
    read = {
        target: source
        for source, target in _read_only_paths(environment)
        if source.is_absolute() and not source.is_relative_to(top) and exists(source)
    }
    for path in (*written, *read.values()):
        if ":" in str(path):
            raise BadInput("container", f"{str(path)!r} can't be mounted", "Use a path without a colon")
    mounts = [f"{name}:{DATA}", *(f"{path}:{path}" for path in written)]
    mounts += (f"{source}:{target}:ro" for target, source in read.items())
    named = (*_NAMING_FILES, *re.split(r"\s*,\s*", environment.get("CONVOY_SANDBOX_VARIABLES", "")))
    variables = {
        key: value
        for key, value in environment.items()
        if (_PASSED.fullmatch(key) or key in named) and key not in _NOT_PASSED
    }
    return ContainerPlan(name, mounts, variables)


def _read_only_paths(environment: Mapping[str, str]) -> Iterator[tuple[Path, str]]:
    home = environment.get("HOME", "")
    for folder, variable in _ACCOUNT_FOLDERS.items():
        yield Path(environment.get(variable) or Path(home, folder)), f"{HOME}/{folder}"
    yield from ((Path(source), target) for source, target in _MANAGED_FOLDERS.items())
    yield from ((Path(environment[name]), environment[name]) for name in _NAMING_FILES if name in environment)


def identity_variables(identity: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that set some keys of git's configuration."""
    variables = {"GIT_CONFIG_COUNT": str(len(identity))}
    for number, (key, value) in enumerate(identity.items()):
        variables |= {f"GIT_CONFIG_KEY_{number}": key, f"GIT_CONFIG_VALUE_{number}": value}
    return variables
