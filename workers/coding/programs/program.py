"""The program of a role that is done by a coding agent: how it is run, and what it may use."""

import json
import os
import shlex
import shutil
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import CODING_AGENT, Role, has_personal_setup
from codeconvoy.workers.coding.programs.subscriptions import (
    ON_REQUEST,
    Subscription,
    uses_subscription,
    vendor_servers,
)
from codeconvoy.workers.llm.clouds.cloud import Cloud, Platform, cloud_of
from codeconvoy.workers.machine.operating_system import is_in_container
from codeconvoy.workers.presets.presets import Preset, preset_of
from codeconvoy.workers.sandbox.limits import FOR_CHECKOUTS
from codeconvoy.workers.sandbox.toolchains.programs import SYSTEM, holds_home, installation_of, interpreter_of

MEGABYTE = 1024**2
OWN_OPTIONS: Mapping[str, tuple[str, str]] = {
    "preset": (r"[a-z0-9-]+", "Name a preset"),
    "argv": (r".+", 'Give the program, such as argv = ["my-agent", "--yes"]'),
    "login": (r".+", 'Give the directory of its login, such as "~/.codex"'),
    "personal": (r"true|false", "Use true or false"),
    "internet": (rf"true|false|{ON_REQUEST}", f'Use true, false or "{ON_REQUEST}"'),
    "start_over": (r"true|false", "Use true or false"),
    "memory_megabytes": (r"[1-9]\d{1,6}", "Give a whole number of at least 10"),
    "processes": (r"[1-9]\d{0,4}", "Give a whole number above 0"),
    "stuck_seconds": (r"[1-9]\d{0,5}", "Give a whole number above 0"),
}
"""The options of the provider `agent`, besides those of its model. Each has the pattern that its whole
value must match, and the remedy if it does not."""
_SCRIPT_SUFFIXES = (".py", ".sh", ".js", ".mjs", ".cjs", ".ts", ".rb", ".pl", ".jar")


def for_cloud(preset: Preset, cloud: Cloud) -> Preset:
    """Return Claude Code's preset with the variables that switch it to Bedrock, Mantle, Vertex or Foundry.

    Claude Code still sends its requests to the worker's proxy, which has the cloud's credentials.
    """
    name = cloud.platform.upper()
    mode = {f"CLAUDE_CODE_USE_{name}": "1", f"CLAUDE_CODE_SKIP_{name}_AUTH": "1"}
    match cloud.platform:
        case Platform.BEDROCK:
            mode |= {"ANTHROPIC_BEDROCK_BASE_URL": "{url}", "AWS_REGION": cloud.region}
        case Platform.MANTLE:
            mode |= {"ANTHROPIC_BEDROCK_MANTLE_BASE_URL": "{url}", "AWS_REGION": cloud.region}
        case Platform.VERTEX:
            mode |= {"ANTHROPIC_VERTEX_BASE_URL": "{url}", "CLOUD_ML_REGION": cloud.region}
            mode |= {"ANTHROPIC_VERTEX_PROJECT_ID": cloud.project or "convoy"}
        case Platform.FOUNDRY:
            mode |= {"ANTHROPIC_FOUNDRY_BASE_URL": "{url}", "ANTHROPIC_FOUNDRY_RESOURCE": ""}
            mode |= {"ANTHROPIC_FOUNDRY_API_KEY": "{key}"}
    flag, text = preset.connect
    settings = json.loads(text)
    settings["env"] |= mode
    if cloud.overrides:
        settings["modelOverrides"] = cloud.overrides
    # The sandbox has no metadata service, and the clouds' libraries would wait for one.
    no_metadata = {"AWS_EC2_METADATA_DISABLED": "true", "METADATA_SERVER_DETECTION": "none"}
    # With a key of Anthropic's, even a placeholder, a company's `forceLoginMethod` would apply.
    keyless = {name: value for name, value in preset.environment.items() if name != "ANTHROPIC_API_KEY"}
    return msgspec.structs.replace(
        preset,
        connect=(flag, json.dumps(settings)),
        environment={**keyless, **cloud.variables, **no_metadata, **mode},
    )


def for_subscription(preset: Preset, server: str, *, has_internet: bool) -> Preset:
    """Return Claude Code's preset for a subscription, with which it calls `server` without the model proxy.

    The address is set so that a repository's settings can't replace it. No proxy refuses web searches, so the
    tool WebSearch is denied unless the agent `has_internet`.
    """
    settings = json.loads(preset.connect[1])
    settings["env"]["ANTHROPIC_BASE_URL"] = server
    if not has_internet:
        settings["permissions"] = {"deny": ["WebSearch"]}
    return _with_settings(preset, settings)


def _with_settings(preset: Preset, settings: object) -> Preset:
    flags = (preset.connect[0], json.dumps(settings))
    expanded = (flags if part == "{connect}" else (part,) for part in preset.argv)
    argv = tuple(word for words in expanded for word in words)
    return msgspec.structs.replace(preset, argv=argv)


@dataclass(frozen=True, slots=True)
class AgentProgram:
    """How a role's agent is run."""

    preset: Preset
    path: str
    """The path of the executable."""
    read_only: tuple[str, ...]
    """Directories and files of the host that it needs."""
    model: Role
    """The role with its model's provider in place of the preset. The agent's calls are made with it."""
    login: Path | None = None
    """The directory with a subscription's login. With it, the agent calls its vendor directly."""
    subscription: Subscription | None = None
    """Set if the agent calls its vendor itself, with a token or a login."""
    has_internet: bool = False
    memory_bytes: int = FOR_CHECKOUTS.memory_bytes
    processes: int = FOR_CHECKOUTS.processes
    """The limit of concurrent processes, including threads."""
    stuck_seconds: float = 300.0
    """The time without events, requests or CPU use after which the agent is asked to continue."""
    starts_over: bool = False
    """Each round begins on the newest snapshot, without the draft of the one before."""
    is_personal: bool = True
    """On its user's own machine, the agent gets that user's instructions and preferences."""

    @property
    def can_resume(self) -> bool:
        """Whether the agent continues its earlier conversation when its program is started again."""
        return bool(self.preset.resume) and not self.starts_over


def install_remedy(preset: Preset) -> str:
    if is_in_container():
        return "Install it in an image of your own, and name that in CONVOY_CONTAINER_BASE"
    if commands := [f"`{command}`" for command in (preset.installer, preset.install) if command]:
        return f"Run {' or '.join(commands)} where its worker runs"
    return "Install it, or give its path"


def program_of(role: Role) -> AgentProgram:
    """Return the program of a role.

    Raises:
        BadInput: there is no such preset, or its program is not installed.
    """
    field = f"roles.{role.name}.options"
    options = role.options
    preset = _preset(role)
    executable = shutil.which(preset.program)
    if executable is None:
        remedy = install_remedy(preset)
        raise BadInput(
            f"{field}.preset", f"{preset.title} is not installed: there is no {preset.program!r}", remedy
        )
    named = (word for word in preset.argv if word.startswith("/") and word.endswith(_SCRIPT_SUFFIXES))
    scripts = filter(os.path.isfile, named)
    defaults = AgentProgram(preset, executable, (*paths_of(Path(executable)), *scripts), role)
    return replace(
        defaults,
        model=_with_api(role, preset),
        is_personal=has_personal_setup(role),
        login=_login_of(role, preset),
        has_internet=has_internet(role),
        starts_over=options.get("start_over") == "true",
        memory_bytes=int(options.get("memory_megabytes", defaults.memory_bytes // MEGABYTE)) * MEGABYTE,
        processes=int(options.get("processes", defaults.processes)),
        stuck_seconds=float(options.get("stuck_seconds", defaults.stuck_seconds)),
    )


def has_internet(role: Role) -> bool:
    """Return whether a role's agents always have internet access, even if their job does not ask for it."""
    default = "true" if "login" in role.options else "false"
    return role.options.get("internet", default) == "true"


def may_grant_internet(role: Role, *, is_own_machine: bool) -> bool:
    """Return whether a job may ask for the web. On a shared worker, its operator has to allow that."""
    default = ON_REQUEST if is_own_machine else "false"
    return role.options.get("internet", default) != "false"


def with_internet(role: Role) -> Role:
    return replace(role, options={**role.options, "internet": "true"})


def internet_refusal(role: str) -> BadInput:
    remedy = f'Leave it out, or set options.internet = "{ON_REQUEST}" in the roles file of that worker'
    return BadInput("--internet", f"the worker of role {role} does not allow it", remedy)


def model_of(role: Role) -> Role:
    """Return a coding agent's role with `provider` replaced by the API that the agent calls.

    Other roles, and agents with a subscription, are returned unchanged.

    Raises:
        BadInput: there is no such preset.
    """
    options = role.options
    calls_model = role.provider == CODING_AGENT and options.keys() & {"preset", "key"}
    if calls_model and not uses_subscription(role):
        return _with_api(role, _preset(role))
    return role


def _login_of(role: Role, preset: Preset) -> Path | None:
    """Return the directory with the login that a role names; None if it names none.

    Raises:
        BadInput: the program has no login, or there is none in the directory.
    """
    if "login" not in role.options:
        return None
    field = f"roles.{role.name}.options.login"
    login_option = role.options["login"]
    if preset.login is None or not preset.login.consent:
        remedy = "Leave the option out, and use an API key or the token of a subscription"
        raise BadInput(field, f"{preset.title} can't use a login here", remedy)
    directory = Path(login_option).expanduser()
    if os.environ.get(preset.login.token):
        return directory
    if missing := [name for name in preset.login.files if not (directory / name).is_file()]:
        remedy = f"Run `{preset.login.renew}` where its worker runs"
        raise BadInput(field, f"there is no login in {login_option!r}: it has no {missing[0]!r}", remedy)
    return directory


def _preset(role: Role) -> Preset:
    options = role.options
    argv = shlex.split(options.get("argv", ""))
    preset = preset_of(options.get("preset", ""), argv, f"roles.{role.name}.options")
    if has_internet(role):
        preset = msgspec.structs.replace(preset, offline=())
    cloud = cloud_of(role)
    if options.get("preset") != "claude-code":
        return preset
    if uses_subscription(role):
        return for_subscription(preset, vendor_servers(role)[0], has_internet=has_internet(role))
    if cloud:
        return for_cloud(preset, cloud)
    return preset


def _with_api(role: Role, preset: Preset) -> Role:
    options = {name: value for name, value in role.options.items() if name not in OWN_OPTIONS}
    return replace(role, provider=preset.api, options=options)


def paths_of(program: Path) -> tuple[str, ...]:
    """Return the paths that a sandbox must mount for a program, which may be installed in a home directory.

    These are whole packages for npm and Python, and otherwise the program's directory.
    """
    paths = dict.fromkeys((*_paths_of(program.absolute()), *_paths_of(program.resolve())))
    if interpreter := shutil.which(interpreter_of(program)):
        paths |= dict.fromkeys(map(Path, paths_of(Path(interpreter))))
    return tuple(str(path) for path in paths if not any(map(path.is_relative_to, SYSTEM)))


def _paths_of(program: Path) -> tuple[Path, ...]:
    return installation_of(program) or (program if holds_home(program.parent) else program.parent,)
