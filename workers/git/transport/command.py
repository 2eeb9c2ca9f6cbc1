"""Runs the `git` command: the only way to a remote repository, and the fast one to many commits.

Every command runs with hooks, file system monitors, editors, prompts, maintenance and unusual transports off,
since any of them may call a script that an agent has edited. Workers use bare repositories of their own. On a
user's repository they run only `git config --list`, which starts no program.
"""

import os
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from http import HTTPStatus
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import NamedTuple

from codeconvoy.schemas.errors import BadInput, DoubtfulRefusal, GitUnavailable, NoAccess, NoAnswer
from codeconvoy.schemas.text.excerpts import last_words
from codeconvoy.schemas.text.exit_status import describe_kill
from codeconvoy.workers.git.transport.host_reply import HostReply, TracedRun, find_reply, trace_variables
from codeconvoy.workers.git.transport.silence import SilenceWatch
from codeconvoy.workers.machine.disk_space import raise_if_full
from codeconvoy.workers.machine.run_program import ProgramTimeout, run_program

DEADLINE_SECONDS = 600.0
LS_REMOTE_SECONDS = 60.0
_MAX_OUTPUT = 16 * 1024 * 1024
_MAX_ERROR_CHARS = 9_000
_CONNECTING = ("ls-remote", "fetch", "push")
_HEADS = "refs/heads/"
_SSH = "ssh -oBatchMode=yes"
_OFF = {
    "core.hooksPath": os.devnull,
    "core.fsmonitor": "",  # git before 2.35 would take `false` for a program
    "core.askPass": "",
    "gc.auto": "0",
    "maintenance.auto": "false",
    "fetch.writeCommitGraph": "false",
    "submodule.recurse": "false",
    "protocol.ext.allow": "never",
}
_HOOK = re.compile(r"(hook\..*)\.event")
"""Since git 2.54, settings can declare a hook. `core.hooksPath` does not apply to it."""
_WITHOUT_HOOKS = ("config", "init", "commit-tree", "rev-parse", "stripspace")
"""The commands that write neither a ref nor the index, and fetch nothing. So they start no hook."""
_READING = ("rev-list", "pack-objects")
"""The commands of which that is true in our own repositories. In a user's partial clone, they may fetch."""
_ELSEWHERE = (
    # They would aim git at another repository than ours.
    "GIT_ALTERNATE_OBJECT_DIRECTORIES",
    "GIT_COMMON_DIR",
    "GIT_CONFIG",
    "GIT_DIR",
    "GIT_GRAFT_FILE",
    "GIT_INDEX_FILE",
    "GIT_NAMESPACE",
    "GIT_OBJECT_DIRECTORY",
    "GIT_SHALLOW_FILE",
    "GIT_TEMPLATE_DIR",
    "GIT_WORK_TREE",
)
_HARMLESS = {
    "GIT_TERMINAL_PROMPT": "0",
    "GIT_EDITOR": ":",
    # `git status` would rewrite the index, also that of a submodule, which has hooks of its own.
    "GIT_OPTIONAL_LOCKS": "0",
    "GIT_ALLOW_PROTOCOL": "https:http:ssh:git:file",
    "GCM_INTERACTIVE": "never",
    "LC_ALL": "C",
}


_QUERIES = ("config", "ls-remote", "merge-base", "rev-list", "rev-parse")
"""The commands that need no room on a disk. Their failure is often the answer that the caller wants."""
_NOT_STORED = ("unpacker error", "unable to migrate objects to permanent storage")
"""The statuses of a ref if the server's disk fails. The first also stands for objects that it forbids."""


class GitFailed(Exception):
    """git has exited with a nonzero status. `reason` is the end of its standard error."""

    def __init__(self, reason: str, output: str = "") -> None:
        super().__init__(reason)
        self.reason = reason
        self.output = output or reason
        """All lines of standard error but git's hints, with those that a remote has sent."""
        self.reply = HostReply.SOUND
        self.http_status = 0
        self.rejection = ""
        """The status of a ref that a push could not move."""

    @property
    def refusal(self) -> type[NoAccess]:
        """The exception class to raise if the host has refused: `NoAccess`, or `DoubtfulRefusal`.

        A refusal is doubtful if an outage could look the same, as with HTTP 404 or a full disk on the server.
        """
        # Some proxies answer with 404 while the server behind them restarts.
        if self.http_status == HTTPStatus.NOT_FOUND or self.rejection in _NOT_STORED:
            return DoubtfulRefusal
        return NoAccess


class ConfigEntry(NamedTuple):
    """A line of git's configuration."""

    scope: str
    key: str
    value: str

    @property
    def is_users(self) -> bool:
        """Whether the user or the machine has set it, and not a repository."""
        return self.scope in ("system", "global", "command")


class RefListing(NamedTuple):
    """The refs of a remote repository at one moment."""

    refs: dict[str, str]
    """The object of each ref, `HEAD` included."""
    head: str
    """The full name of the branch that `HEAD` points to; empty if it points to none."""

    @classmethod
    def parse(cls, output: str) -> RefListing:
        """Read the output of `git ls-remote --symref`."""
        refs = {name: oid for oid, name in re.findall(r"(?m)^(\w+)\t([^^\n]+)$", output)}
        head = re.search(r"(?m)^ref: (\S+)\tHEAD$", output)
        return cls(refs, head[1] if head else "")

    @property
    def branches(self) -> dict[str, str]:
        return {name.removeprefix(_HEADS): oid for name, oid in self.refs.items() if name.startswith(_HEADS)}


def git(
    repository: Path | None,
    arguments: Sequence[str],
    *,
    deadline: float = DEADLINE_SECONDS,
    given: bytes = b"",
    further: Mapping[str, str] | None = None,
    config: Mapping[str, str] | None = None,
    with_errors: bool = False,
    directory: Path | None = None,
    may_prompt: bool = False,
) -> str:
    """Run `git` on a bare repository of our own (None: on none) and give its standard output.

    Args:
        repository: the git directory.
        arguments: the subcommand and what follows; the caller puts `--` before what a user gave.
        deadline: seconds until the command and all of its children are killed.
        given: its standard input.
        further: extra environment variables.
        config: settings for this command, as for `git -c`.
        with_errors: append its standard error, which has the lines that a remote has sent.
        directory: a user's working tree to run it in. Its repository is used if `repository` is None.
        may_prompt: keep the user's terminal, on which a signing program asks for a passphrase.

    Raises:
        GitFailed: it ended with another status than 0.
        Unavailable: there is no git, the deadline passed, or the disk is full.
    """
    environment = {key: value for key, value in os.environ.items() if key not in _ELSEWHERE}
    settings = {**(config or {}), **_OFF}
    ssh = ""
    only_reads = directory is None and arguments[0] in _READING
    if arguments[0] not in _WITHOUT_HOOKS and not only_reads:
        # Read for each command, since the one before may have changed a file that the settings include.
        configured = _list_config(repository, config, directory, deadline)
        settings |= _switched_off(configured)
        ssh = _chosen_ssh(configured)
        if arguments[0] in _CONNECTING and not ssh:
            environment["GIT_SSH_COMMAND"] = _SSH
    command = ["git"]
    for number, (key, value) in enumerate(settings.items()):
        # Unlike `-c`, this takes a key with `=`. Unlike GIT_CONFIG_COUNT, it overrides an outer `git -c`.
        command.append(f"--config-env={key}=SETTING_OF_GIT_{number}")
        environment[f"SETTING_OF_GIT_{number}"] = value
    if repository is not None:
        command.append(f"--git-dir={repository}")
    if directory is not None:
        command += ["-C", str(directory)]
    environment |= {**_HARMLESS, **(further or {})}
    if may_prompt and "SSH_ASKPASS" not in environment:
        # With a display and a pipe as its input, ssh-keygen would start a dialog that may not be installed.
        environment.setdefault("SSH_ASKPASS_REQUIRE", "never")

    def run_control(control: Sequence[str], variables: Mapping[str, str]) -> TracedRun:
        return _run(command, control, {**environment, **variables}, LS_REMOTE_SECONDS, is_control=True)

    run = _run(command, arguments, environment, deadline, given, own_session=not may_prompt)
    done = run.result
    if done.status != 0:
        failed = _failure(run)
        if arguments[0] not in _QUERIES:
            written = (repository, directory, environment.get("GIT_OBJECT_DIRECTORY"))
            raise_if_full(failed, *(Path(folder) for folder in written if folder))
        if arguments[0] in _CONNECTING:
            failed.reply = find_reply(run, arguments, ssh or _SSH, run_control)
        raise failed
    output = done.stdout + (done.stderr if with_errors else b"")
    return output[:_MAX_OUTPUT].decode("utf-8", "surrogateescape")


def _run(
    command: Sequence[str],
    arguments: Sequence[str],
    environment: dict[str, str],
    deadline: float,
    given: bytes = b"",
    *,
    is_control: bool = False,
    own_session: bool = True,
) -> TracedRun:
    # With a session of its own, no helper (ssh, remote-https) is left behind.
    run = partial(run_program, [*command, *arguments], deadline, given=given, own_session=own_session)
    try:
        if arguments[0] not in _CONNECTING:
            return TracedRun(run(environment=environment))
        with TemporaryFile() as trace:  # it has no name, since a header may hold a secret
            variables = trace_variables(f"/dev/fd/{trace.fileno()}", is_control=is_control)
            watch = SilenceWatch(arguments[0])
            done = run(environment=environment | variables, descriptors=[trace.fileno()], watch=watch.check)
            trace.seek(0)
            return TracedRun(done, trace.read())
    except ProgramTimeout as late:
        reason = f"`git {arguments[0]}` took over {deadline:.0f} seconds"
        if arguments[0] in _CONNECTING:
            raise NoAnswer("git remote", reason, "Check the network and the server") from late
        raise GitUnavailable(
            "git", reason, "Try again. If it stays this slow, check the load and the disk"
        ) from late
    except OSError as error:
        raise_if_full(error)
        raise GitUnavailable("git", f"it can't be started: {error}", "Install git") from error


def nul_terminated(lines: Iterable[str]) -> bytes:
    """Return the standard input for a command with the option `-z`."""
    return b"".join(os.fsencode(line) + b"\0" for line in lines)


def read_config(
    repository: Path | None, config: Mapping[str, str] | None = None, directory: Path | None = None
) -> list[ConfigEntry]:
    """List git's configuration as it applies to a repository, in git's order.

    Raises:
        BadInput: it is invalid.
    """
    try:
        return _list_config(repository, config, directory, DEADLINE_SECONDS)
    except GitFailed as failed:
        raise BadInput("git config", failed.reason, "Correct it: see `git config --list`") from failed


def _list_config(
    repository: Path | None, config: Mapping[str, str] | None, directory: Path | None, deadline: float
) -> list[ConfigEntry]:
    arguments = ["config", "--list", "--show-scope", "-z"]
    parts = git(repository, arguments, config=config, directory=directory, deadline=deadline).split("\0")
    entries = []
    for scope, line in zip(parts[::2], parts[1::2], strict=False):
        key, has_value, value = line.partition("\n")
        entries.append(ConfigEntry(scope, key, value if has_value else "true"))
    return entries


def _switched_off(configured: Sequence[ConfigEntry]) -> dict[str, str]:
    """Return the settings that turn off the configured programs for which git has no general switch."""
    settings = {}
    for entry in configured:
        if hook := _HOOK.fullmatch(entry.key):
            settings[f"{hook[1]}.enabled"] = "false"
        elif entry.key == "core.alternaterefscommand":
            settings[entry.key] = "true"  # lists no refs, which only makes a fetch larger
    return settings


def _chosen_ssh(configured: Sequence[ConfigEntry]) -> str:
    """Return the user's command for ssh, if any. A default of ours would override that choice."""
    values = {entry.key: entry.value for entry in configured}
    if command := os.environ.get("GIT_SSH_COMMAND") or values.get("core.sshcommand"):
        return command
    if program := os.environ.get("GIT_SSH"):
        return shlex.quote(program)
    return ""


def init_bare(path: Path) -> None:
    """Create a bare repository in the formats that libgit2 reads, whatever the user's defaults are."""
    # Variables, since git before 2.45 refuses the option --ref-format.
    formats = {"GIT_DEFAULT_HASH": "sha1", "GIT_DEFAULT_REF_FORMAT": "files"}
    try:
        git(None, ["init", "--quiet", "--bare", "--template=", "--", str(path)], further=formats)
    except GitFailed as failed:
        raise_if_full(failed, path)
        raise


@contextmanager
def scratch_repository() -> Iterator[Path]:
    with TemporaryDirectory(prefix="convoy-git-") as name:
        init_bare(Path(name))
        yield Path(name)


def _failure(run: TracedRun) -> GitFailed:
    """Make the error of a command from its standard error, without git's hints."""
    lines = run.result.errors.splitlines()
    if run.rejection:
        lines.append(f"rejected: {run.rejection}")
    kept = [line.strip() for line in lines if line.strip() and not line.startswith("hint:")]
    if run.result.status < 0:
        kept.append(f"git was {describe_kill(run.result.status)}")
    output = "\n".join(kept)
    half = _MAX_ERROR_CHARS // 2
    if len(output) > _MAX_ERROR_CHARS:
        output = f"{output[:half]}\n[{len(output) - 2 * half:,} characters left out]\n{output[-half:]}"
    failed = GitFailed(last_words("; ".join(kept[-4:]), 1000) or "git gave no reason", output)
    failed.http_status = run.http_status
    failed.rejection = run.rejection
    return failed
