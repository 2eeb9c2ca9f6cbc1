"""Runs a command of `convoy` in the repository's container, which is started if necessary.

All commands share one container, since they reach their fleet on its loopback. Each brings its own
environment, so a fleet starts, lingers and stops there as it does on Linux.
"""

import os
import re
import secrets
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path

from codeconvoy.orchestrator.fleet.file_locks import lock
from codeconvoy.orchestrator.fleet.settings import Settings, find_outer_root
from codeconvoy.orchestrator.hosting.container.choice import (
    find_choice_file,
    name_container,
    read_choice,
    save_choice,
)
from codeconvoy.orchestrator.hosting.container.engine import ContainerEngine, find_engine, last_line
from codeconvoy.orchestrator.hosting.container.image import build_context, image_tag, provide_image
from codeconvoy.orchestrator.hosting.container.installer import TOOLS, WantedTools
from codeconvoy.orchestrator.hosting.container.plain_commands import reaches_container
from codeconvoy.orchestrator.hosting.container.tools import find_project_packages, provide_tools
from codeconvoy.orchestrator.hosting.container.user_files import (
    HOME,
    UserFiles,
    find_user_files,
    store_instructions,
)
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.text.advice import PREFIX_VARIABLE
from codeconvoy.workers.coding.programs.personal.copies import OF_HOST
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.git.transport.command import read_config
from codeconvoy.workers.git.writing.identity import choose_identity
from codeconvoy.workers.machine.run_program import run_program
from codeconvoy.workers.presets.presets import of_all_presets

PORTS = 16
"""Boards and previews that can run at once. Ports can only be published when a container starts."""
_LABEL = "codeconvoy.setup"
_GIT_SECONDS = 60.0
_POLL_SECONDS = 0.2
_PATH_OPTIONS = ("--file", "--data")
_STARTING_AGENTS = ("run", "submit", "retry", "up")
_COMMITTING = (*_STARTING_AGENTS, "publish", "apply")
_NEEDING_TOOLS = (*_STARTING_AGENTS, "init", "doctor")
DATA = "/var/lib/codeconvoy"

_TOOL_VARIABLES = "|".join(gather(lambda ecosystem: ecosystem.container_variables))
_TOOL_FOLDERS = "|".join(gather(lambda ecosystem: ecosystem.host_variables))
_AGENT_VARIABLES = "|".join(
    of_all_presets(lambda preset: preset.personal.variables if preset.personal else ())
)
_PASSED = re.compile(
    r"(?:CONVOY|ANTHROPIC|CLAUDE_CODE|CODEX|OPENAI|GEMINI|GOOGLE|GCLOUD|CLOUD_ML|VERTEX|AWS|AZURE)_\w+"
    r"|(?:GH|GL|GITHUB|GITLAB|GITEA|OTEL)_\w+|\w+_(?:KEY|TOKEN|BASE_URL|CUSTOM_HEADERS)|CI_SERVER_URL"
    rf"|{_TOOL_VARIABLES}|{_AGENT_VARIABLES}|(?i:(?:https?|all|no)_proxy)"
    r"|GIT_(?:AUTHOR|COMMITTER)_(?:NAME|EMAIL)|EMAIL|USER|TERM|COLORTERM|NO_COLOR|COLUMNS|TZ|CI"
)
_NOT_PASSED = re.compile(rf"CONVOY_(?:DATA|CACHE)|CODEX_HOME|{_TOOL_FOLDERS}")
"""Matches the variables that are not passed on, since the container has their folders in other places."""
_PASSED_OF_GIT = re.compile(r"(?:user|author|committer)\.(?:name|email)|core\.(?:autocrlf|eol)")


@dataclass(frozen=True, slots=True)
class ContainerPlan:
    """The container of one repository."""

    name: str
    """The name of the container, and of its volume."""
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
    name = name_container(top)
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
    """Return the variables that pass git's settings on. Signing is off: the container has no keys."""
    passed = {key: value for key, value in git.items() if _PASSED_OF_GIT.fullmatch(key)}
    passed["commit.gpgsign"] = "false"
    variables = {"GIT_CONFIG_COUNT": str(len(passed))}
    for number, (key, value) in enumerate(passed.items()):
        variables |= {f"GIT_CONFIG_KEY_{number}": key, f"GIT_CONFIG_VALUE_{number}": value}
    return variables


def run_in_container(arguments: Sequence[str], settings: Settings, note: Callable[[str], None]) -> int:
    """Run `convoy` with these arguments in the container, and return its exit code.

    Raises:
        BadInput: this is not a git repository, a path is outside it, or the container has another setup.
        Unavailable: there is no engine, or it can't build or start the container.
    """
    places = _git("rev-parse", "--path-format=absolute", "--show-toplevel", "--git-common-dir").split("\n")
    if len(places) != 2:
        raise BadInput("container", f"{Path.cwd()} is not in a git repository", "Run it in your project")
    top, git_directory = map(Path, places)
    top = find_outer_root(top)
    arguments = list(_with_real_paths(arguments, top))
    git = {entry.key: entry.value for entry in read_config(None, directory=top)}
    files = find_user_files(settings, os.environ, git)
    files.sources[HOME / OF_HOST] = settings.cache.resolve() / f"{name_container(top)}-instructions"
    plan = plan_container(top, git_directory, files, os.environ, git)
    engine = find_engine()
    if arguments == ["down"]:
        return _stop(engine, plan, note)
    signs = choose_identity(settings.identity, git, os.environ).signing
    if signs and not settings.git_signing_key and arguments[0] in _COMMITTING:
        note("Warning: commit.gpgSign is set, but commits from the container are not signed.")
    with _only_starter(settings.cache / f"{plan.name}.lock", note):
        store_instructions(files.sources[HOME / OF_HOST], top, os.environ)
        _start(engine, plan, top, settings, note, needs_tools=arguments[0] in _NEEDING_TOOLS)
    if engine.memory_warning and arguments[0] in _STARTING_AGENTS:
        note(engine.memory_warning)
    if not reaches_container(settings):
        plan = replace(plan, variables={**plan.variables, PREFIX_VARIABLE: "1"})
    return _execute(engine, plan, arguments)


def _with_real_paths(arguments: Sequence[str], top: Path) -> Iterator[str]:
    """Yield the arguments, with paths as the container has them. What it writes elsewhere would be lost."""
    for before, argument in zip(("", *arguments), arguments, strict=False):
        option, equals, value = argument.partition("=")
        if not (equals and option in _PATH_OPTIONS):
            option = ""
            equals = ""
            value = argument
        is_job_file = value.endswith((".yaml", ".yml", ".json")) and os.path.isfile(value)
        if arguments[0] != "shell" and (option or before in _PATH_OPTIONS or is_job_file):
            if not (real := Path(os.path.realpath(value))).is_relative_to(top):
                raise BadInput(value, "the container has only your repository", f"Use a path in {top}")
            value = str(real) if os.path.isabs(value) else value
        yield option + equals + value


@contextmanager
def _only_starter(path: Path, note: Callable[[str], None]) -> Iterator[None]:
    """Hold the lock for starting the container.

    The wait for it ends, since another command's build and start have time limits.
    """
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        file = path.open("ab")
    except OSError as error:
        raise BadInput("CONVOY_CACHE", str(error), "Name a folder that you can write to") from error
    with file:
        if not lock(file):
            note("Waiting for another command to start the container…")
            while not lock(file):
                time.sleep(_POLL_SECONDS)
        yield


def _git(*arguments: str) -> str:
    try:
        done = run_program(["git", *arguments], _GIT_SECONDS)
    except OSError as error:
        raise Unavailable("git", str(error), "Install git") from error
    if done.status:
        return ""
    return os.fsdecode(done.stdout).removesuffix("\n")


def _running_setup(engine: ContainerEngine, name: str) -> str | None:
    """Return the digests of a container's setup and of its tools; None if it does not run."""
    template = f'{{{{.State.Running}}}} {{{{index .Config.Labels "{_LABEL}"}}}}'
    answer = engine.call("container", "inspect", "--format", template, name)
    is_running, _, setup = answer.stdout.decode().strip().partition(" ")
    if is_running == "true":
        return setup
    return None


def _start(
    engine: ContainerEngine,
    plan: ContainerPlan,
    top: Path,
    settings: Settings,
    note: Callable[[str], None],
    *,
    needs_tools: bool,
) -> None:
    """Start the container unless it runs. Commands that need no tools use it however it was set up."""
    running = _running_setup(engine, plan.name)
    if running is not None and not needs_tools:
        return
    choice_file = find_choice_file(plan.name, top)
    choice = read_choice(choice_file).overridden(settings)
    paths = _git("-C", str(top), "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    wanted = WantedTools(choice.base, choice.packages, find_project_packages(top, paths))
    files = build_context()
    # Agents update themselves. Their versions are left out, or that would lock a user out of a running job.
    setup = _digest((image_tag(files, choice.base), choice.packages, plan.mounts))
    label = f"{setup}-{_digest(wanted)}"
    if running is None:
        image = provide_image(engine, files, choice.base, note)
        tools = f"{plan.name}-tools:{TOOLS}"
        try:
            provide_tools(engine, image, tools, wanted)
        except Unavailable as error:
            if needs_tools:
                raise
            note(f"Warning: {error}")
            label = setup
        else:
            save_choice(choice_file, choice)  # only now, so that a misspelled name is not remembered
        _run_container(engine, plan, image, [f"--label={_LABEL}={label}", f"--volume={tools}:ro"])
    elif not running.startswith(setup):
        reason = f"{plan.name} runs with another version of codeconvoy, or another base, packages or mounts"
        raise BadInput("container", reason, "When its jobs have ended, stop it with `convoy container down`")
    elif running != label:
        note(
            "Warning: the project names other tools than the running container has. "
            "To get them, run `convoy container down` when its jobs have ended."
        )


def _digest(value: object) -> str:
    return sha256(repr(value).encode()).hexdigest()[:12]


def _run_container(engine: ContainerEngine, plan: ContainerPlan, image: str, options: Sequence[str]) -> None:
    engine.call("rm", plan.name)  # left by a reboot
    ports = _free_ports()
    started = engine.call(
        *("run", "--detach", "--rm", f"--name={plan.name}", *options),
        f"--hostname={plan.name}",  # it is a part of the workers' names in their consumer groups
        "--pids-limit=-1",  # podman allows 2,048 threads, which a few agents and a JVM exceed
        *engine.user_options(os.getuid(), os.getgid()),
        *engine.sandbox_options,
        *(f"--volume={mount}" for mount in plan.mounts),
        *(f"--publish=127.0.0.1:{port}:{port}" for port in ports),
        f"--env=CONVOY_PUBLISHED_PORTS={','.join(map(str, ports))}",
        image,
    )
    if started.status:
        reason = f"{engine.program} can't start it: {last_line(started)}"
        remedy = "Correct that. On a Mac, a path that it can't find must be shared with the engine's VM"
        raise Unavailable("Container", reason, remedy)


def _free_ports() -> list[int]:
    """Return ports that are free now. They are not held, since the engine may be unable to share them."""
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(PORTS)]
        return [listener.getsockname()[1] for listener in listeners]


def _stop(engine: ContainerEngine, plan: ContainerPlan, note: Callable[[str], None]) -> int:
    if _running_setup(engine, plan.name) is None:
        note("No container runs for this repository.")
        return 0
    if (status := _execute(engine, plan, ["down"])) == 0:
        engine.call("rm", "--force", plan.name)
    return status


def _execute(engine: ContainerEngine, plan: ContainerPlan, arguments: Sequence[str]) -> int:
    """Run `convoy` in the container, and forward signals to it.

    Engines don't forward them, so an interrupted job would go on spending.
    """
    pid_file = f"/tmp/convoy-{secrets.token_hex(8)}.pid"
    has_terminal = all(map(os.isatty, (0, 1, 2)))
    terminal = ["--tty"] if has_terminal else []
    argv = [
        *(engine.program, "exec", "--interactive", *terminal, f"--workdir={Path.cwd()}"),
        *(f"--env={key}" for key in plan.variables),  # by name, since every user can read a command line
        *(plan.name, "sh", "-c", f'echo $$ > {pid_file} && exec convoy "$@"', "convoy", *arguments),
    ]

    def kill(number: int) -> list[str]:
        return ["exec", plan.name, "sh", "-c", f'kill -{number} "$(cat {pid_file})"']

    _run_at_exit([engine.program, *kill(signal.SIGTERM)])  # if this process or the engine's client is killed
    # In its own session, the engine's client outlives a Ctrl-C, and prints the command's last lines.
    with subprocess.Popen(
        argv, env={**os.environ, **plan.variables}, start_new_session=not has_terminal
    ) as client:

        def forward(number: int, frame: object) -> None:
            if engine.call(*kill(number)).status:
                client.terminate()  # the command has not started yet

        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
                signal.signal(number, forward)
        status = client.wait()
    if status >= 0:
        return status
    return 128 - status


def _run_at_exit(argv: Sequence[str]) -> None:
    """Have a command run when this process has ended, however it ends: its end of a pipe then closes."""
    read, _ = os.pipe()
    waiting = ["/bin/sh", "-c", 'exec 3<&0; { read -r _ <&3; exec "$@"; } &', "sh", *argv]
    quiet = subprocess.DEVNULL
    subprocess.run(waiting, stdin=read, stdout=quiet, stderr=quiet, start_new_session=True, check=True)
    os.close(read)
