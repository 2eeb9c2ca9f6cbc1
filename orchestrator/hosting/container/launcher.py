"""Runs a command of `convoy` in the repository's container, which is started if necessary.

All commands share one container, since they reach their fleet on its loopback. Each brings its own
environment, so a fleet starts, lingers and stops there as it does on Linux.
"""

import os
import secrets
import signal
import socket
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from hashlib import sha256
from pathlib import Path

from codeconvoy.orchestrator.hosting.container.engine import ContainerEngine, find_engine, last_line
from codeconvoy.orchestrator.hosting.container.image import provide_image
from codeconvoy.orchestrator.hosting.container.plan import ContainerPlan, identity_variables, plan_container
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.run_program import run_program

BOARDS = 8
"""Boards that can run at once. Ports can only be published when a container starts."""
_LABEL = "codeconvoy.setup"
_GIT_SECONDS = 60.0


def run_in_container(arguments: Sequence[str], base: str, note: Callable[[str], None]) -> int:
    """Run `convoy` with these arguments in the container, and return its exit code.

    Raises:
        BadInput: this is no git repository, or the running container was set up in another way.
        Unavailable: there is no engine, or it can't build or start the container.
    """
    places = _git("rev-parse", "--path-format=absolute", "--show-toplevel", "--git-common-dir").split("\n")
    if len(places) != 2:
        raise BadInput("container", f"{Path.cwd()} is in no git repository", "Run it in your project")
    plan = plan_container(Path(places[0]), Path(places[1]), os.environ, os.path.exists)
    identity = {key: value for key in ("user.name", "user.email") if (value := _git("config", key))}
    variables = {**plan.variables, **identity_variables(identity)}
    engine = find_engine()
    if list(arguments) == ["down"]:
        return _stop(engine, plan, variables, note)
    _start(engine, plan, provide_image(engine, base, note))
    return _execute(engine, plan.name, arguments, variables)


def _git(*arguments: str) -> str:
    try:
        done = run_program(["git", *arguments], _GIT_SECONDS)
    except OSError as error:
        raise Unavailable("git", str(error), "Install git") from error
    return "" if done.status else os.fsdecode(done.stdout).removesuffix("\n")


def _running_setup(engine: ContainerEngine, name: str) -> str | None:
    """Return the digest of the image and the mounts of a container; None if it does not run."""
    template = f'{{{{.State.Running}}}} {{{{index .Config.Labels "{_LABEL}"}}}}'
    answer = engine.call("container", "inspect", "--format", template, name)
    is_running, _, setup = answer.stdout.decode().strip().partition(" ")
    return setup if is_running == "true" else None


def _start(engine: ContainerEngine, plan: ContainerPlan, image: str) -> None:
    setup = sha256(repr((image, plan.mounts)).encode()).hexdigest()[:12]
    if (running := _running_setup(engine, plan.name)) is None:
        engine.call("rm", plan.name)  # left by a reboot; this fails if another command has just started it
        ports = _free_ports()
        started = engine.call(
            *("run", "--detach", "--rm", f"--name={plan.name}", f"--label={_LABEL}={setup}"),
            "--pids-limit=-1",  # podman allows 2,048 threads, which a few agents and a JVM exceed
            *engine.user_options(os.getuid(), os.getgid()),
            *engine.sandbox_options,
            *(f"--volume={mount}" for mount in plan.mounts),
            *(f"--publish=127.0.0.1:{port}:{port}" for port in ports),
            f"--env=CONVOY_PUBLISHED_PORTS={','.join(map(str, ports))}",
            image,
        )
        if (running := setup if started.status == 0 else _running_setup(engine, plan.name)) is None:
            reason = f"{engine.program} can't start it: {last_line(started)}"
            raise Unavailable("Container", reason, "Correct that, and run the command again")
    if running != setup:
        reason = f"{plan.name} runs with another version of codeconvoy, another base or other mounts"
        raise BadInput("container", reason, "Stop it, and its jobs, with `convoy container down`")


def _free_ports() -> list[int]:
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(BOARDS)]
        return [listener.getsockname()[1] for listener in listeners]


def _stop(
    engine: ContainerEngine, plan: ContainerPlan, variables: Mapping[str, str], note: Callable[[str], None]
) -> int:
    if _running_setup(engine, plan.name) is None:
        note("No container runs for this repository.")
        return 0
    if (status := _execute(engine, plan.name, ["down"], variables)) == 0:
        engine.call("rm", "--force", plan.name)
    return status


def _execute(
    engine: ContainerEngine, name: str, arguments: Sequence[str], variables: Mapping[str, str]
) -> int:
    """Engines pass no signal on to a command that they execute, so its job would go on spending."""
    pid_file = f"/tmp/convoy-{secrets.token_hex(8)}.pid"
    has_terminal = all(map(os.isatty, (0, 1, 2)))
    argv = [
        *(engine.program, "exec", "--interactive", *["--tty"] * has_terminal, f"--workdir={Path.cwd()}"),
        *(f"--env={key}" for key in variables),  # by name, since every user can read a command line
        *(name, "sh", "-c", f'echo $$ > {pid_file} && exec convoy "$@"', "convoy", *arguments),
    ]
    # In its own session, the engine's client outlives a Ctrl-C, and prints the command's last lines.
    with subprocess.Popen(
        argv, env={**os.environ, **variables}, start_new_session=not has_terminal
    ) as client:

        def forward(number: int, frame: object) -> None:
            if engine.call("exec", name, "sh", "-c", f'kill -{number} "$(cat {pid_file})"').status:
                client.terminate()  # the command has not started yet

        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, forward)
        status = client.wait()
    return status if status >= 0 else 128 - status
