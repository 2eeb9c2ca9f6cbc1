"""Decides what the container of a repository gets from the user's machine."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from codeconvoy.orchestrator.hosting.container.user_files import UserFiles
from codeconvoy.schemas.errors import BadInput

DATA = "/var/lib/codeconvoy"

_PASSED = re.compile(
    r"(?:CONVOY|ANTHROPIC|CLAUDE_CODE|CODEX|OPENAI|GEMINI|GOOGLE|GCLOUD|CLOUD_ML|VERTEX|AWS|AZURE)_\w+"
    r"|(?:GH|GL|GITHUB|GITLAB|GITEA|OTEL)_\w+|\w+_(?:KEY|TOKEN|BASE_URL|CUSTOM_HEADERS)|CI_SERVER_URL"
    r"|(?:PIP|UV|CARGO_REGISTRIES|COREPACK|YARN_NPM)_\w+|GO(?:(?:NO)?(?:PROXY|SUMDB)|PRIVATE|INSECURE|FLAGS)"
    r"|MVNW_REPOURL|(?i:npm_config_.+|(?:https?|all|no)_proxy)"
    r"|GIT_(?:AUTHOR|COMMITTER)_(?:NAME|EMAIL)|EMAIL|USER|TERM|COLORTERM|NO_COLOR|COLUMNS|TZ|CI"
)
_NOT_PASSED = re.compile(r"CONVOY_(?:DATA|CACHE)|CODEX_HOME|UV_\w+_DIR|(?i:npm_config_(?:prefix|cache))")
"""These name folders that the container has in other places."""
_PASSED_OF_GIT = re.compile(r"(?:user|author|committer)\.(?:name|email)|core\.(?:autocrlf|eol)")


@dataclass(frozen=True, slots=True)
class ContainerPlan:
    """The container of one repository."""

    name: str
    """Also the name of its volume."""
    mounts: Sequence[str]
    """Values of the engine's option --volume."""
    variables: Mapping[str, str]


def plan_container(
    top: Path, git_directory: Path, files: UserFiles, environment: Mapping[str, str], git: Mapping[str, str]
) -> ContainerPlan:
    """Plan the container for the work tree `top`, whose objects and branches are in `git_directory`.

    Raises:
        BadInput: a path can't be mounted.
    """
    slug = re.sub(r"[^a-z0-9]+", "-", top.name.lower())[:30].strip("-")
    name = f"convoy-{slug}-{sha256(bytes(top)).hexdigest()[:8]}"
    written = [top] if git_directory.is_relative_to(top) else [top, git_directory]
    read: dict[Path, Path] = {}
    for target, source in sorted(files.sources.items()):
        if not any(map(target.is_relative_to, (*written, *read))):
            read[target] = source
    for path in (*written, *read, *read.values(), *files.writable.values()):
        if ":" in str(path):
            raise BadInput("container", f"{str(path)!r} can't be mounted", "Use a path without a colon")
    mounts = [f"{name}:{DATA}", *(f"{path}:{path}" for path in written)]
    mounts += (f"{source}:{target}:ro" for target, source in read.items())
    mounts += (f"{source}:{target}" for target, source in files.writable.items())
    named = re.split(r"\s*,\s*", environment.get("CONVOY_SANDBOX_VARIABLES", ""))
    variables = {
        key: value
        for key, value in environment.items()
        if (_PASSED.fullmatch(key) or key in named) and not _NOT_PASSED.fullmatch(key)
    }
    return ContainerPlan(name, mounts, variables | files.variables | _git_variables(git))


def _git_variables(git: Mapping[str, str]) -> dict[str, str]:
    """Signing is off, whichever file asks for it: the keys and their agents are outside."""
    passed = {key: value for key, value in git.items() if _PASSED_OF_GIT.fullmatch(key)}
    passed["commit.gpgsign"] = "false"
    variables = {"GIT_CONFIG_COUNT": str(len(passed))}
    for number, (key, value) in enumerate(passed.items()):
        variables |= {f"GIT_CONFIG_KEY_{number}": key, f"GIT_CONFIG_VALUE_{number}": value}
    return variables
