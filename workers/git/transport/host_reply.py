"""Decides whether a failed git command was refused by the host, or the host is down.

git exits with the same status for both, and a remote may print any words. So this reads the status lines of
`push --porcelain`, git's traces of HTTP and of its own protocol, and how far ssh has come. If that does not
decide it, a *control run* follows: a command that needs the same rights, but transfers no objects.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from enum import Enum, auto
from http import HTTPStatus
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from codeconvoy.workers.machine.run_program import ProgramResult

_HTTP_STATUS = re.compile(rb"(?m)^<= Recv header: HTTP/\S+ (\d{3})|^=> Send header: ")
_ERROR_PACKET = re.compile(rb"(?m)^packet: +\S+< ERR ")
_LOCAL_TRANSPORT = b'"child_class":"transport/file"'
_REJECTED_REF = re.compile(rb"(?m)^!\t\S+\t\[(?:remote )?rejected\] \((.*)\)$")
_PASSING = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)
_ROUTINE = (HTTPStatus.UNAUTHORIZED, HTTPStatus.NOT_FOUND)
"""These statuses also occur in a sound transfer: before the login, and with a server of plain files."""
_WATCHED_SSH = """\
watched() { %s '-oKnownHostsCommand=/usr/bin/env touch ${MARKS_OF_SSH}/%%I' "$@"; status=$?
case $status in 0|255) ;; *) touch "$MARKS_OF_SSH/HOSTNAME";; esac; return $status; }; watched"""
"""Creates the file HOSTNAME if the server shows its key, or its command fails. ssh's own errors have 255."""


class HostReply(Enum):
    """The cause of a failed git command: the host has refused it, is down, or works when asked again."""

    REFUSED = auto()
    DOWN = auto()
    SOUND = auto()
    """The control run has passed: the connection has broken, or the cause is elsewhere."""


class TracedRun(NamedTuple):
    """The result of a finished git command, with git's trace of its HTTP requests."""

    result: ProgramResult
    trace: bytes = b""

    @property
    def http_status(self) -> int:
        """The status of the last HTTP request; 0 if there is none."""
        statuses = _HTTP_STATUS.findall(self.trace) or [b""]
        return int(statuses[-1] or 0)

    @property
    def has_http_refusal(self) -> bool:
        status = self.http_status
        return HTTPStatus.BAD_REQUEST <= status < HTTPStatus.INTERNAL_SERVER_ERROR and status not in _PASSING

    @property
    def rejection(self) -> str:
        """git's reason for rejecting a pushed ref, such as `stale info`; empty if none was rejected."""
        if match := _REJECTED_REF.search(self.result.stdout):
            return match[1].decode(errors="replace")
        return ""


def trace_variables(path: str, *, is_control: bool) -> dict[str, str]:
    """Return the environment variables that make git write a trace of its HTTP requests to `path`.

    With `is_control`, git also traces its own protocol and its child processes.
    """
    variables = dict.fromkeys(("GIT_TRACE_BARE", "GIT_TRACE_CURL_NO_DATA", "GIT_TRACE_REDACT"), "1")
    variables["GIT_TRACE_CURL"] = path
    if is_control:
        variables |= {"GIT_TRACE_PACKET": path, "GIT_TRACE2_EVENT": path}
    return variables


def find_reply(
    failed: TracedRun,
    arguments: Sequence[str],
    ssh: str,
    run_control: Callable[[Sequence[str], Mapping[str, str]], TracedRun],
) -> HostReply:
    """Return whether the host refused a failed `ls-remote`, `fetch` or `push`, is down, or works.

    If the statuses don't show that, `run_control` is called with git's arguments and extra environment
    variables, to try the same remote without transferring objects.
    """
    if failed.rejection == HTTPStatus.INTERNAL_SERVER_ERROR.phrase:  # GitHub's status of a ref for HTTP 500
        return HostReply.DOWN
    if failed.rejection or (failed.has_http_refusal and failed.http_status not in _ROUTINE):
        return HostReply.REFUSED
    if failed.http_status >= HTTPStatus.BAD_REQUEST and not failed.has_http_refusal:
        return HostReply.DOWN
    with TemporaryDirectory(prefix="convoy-ssh-") as marks:
        variables = {"GIT_SSH_COMMAND": _WATCHED_SSH % ssh, "MARKS_OF_SSH": marks}
        control = run_control(_without_transfer(arguments), variables)
        has_ssh_answer = Path(marks, "HOSTNAME").exists()
    if control.result.status == 0:
        return HostReply.SOUND
    has_git_answer = control.rejection or _ERROR_PACKET.search(control.trace)
    if has_ssh_answer or has_git_answer or control.has_http_refusal or _LOCAL_TRANSPORT in control.trace:
        return HostReply.REFUSED
    return HostReply.DOWN


def _without_transfer(arguments: Sequence[str]) -> list[str]:
    """Return a command that needs the same rights on the same remote, and moves no objects."""
    if arguments[0] == "push":
        return ["push", "--dry-run", *arguments[1:]]
    remotes = [argument for argument in arguments[1:] if not argument.startswith("-")]
    return ["ls-remote", "--heads", "--", *remotes[:1]]
