"""Runs git against a remote repository, with a forge's token if there is one for it.

git gets the token in a variable, from a credential helper for one origin. So it is in no argument and no
file, and a redirect to another host does not get it.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple

from codeconvoy.workers.credentials.token_command import RenewedToken
from codeconvoy.workers.git.transport.command import DEADLINE_SECONDS, GitFailed, git
from codeconvoy.workers.git.transport.host_reply import HostReply

_TOKEN_VARIABLE = "CONVOY_FORGE_TOKEN"
_HELPER = f'!f() {{ echo username=%s; echo "password=${_TOKEN_VARIABLE}"; }}; f'


class GitLogin(NamedTuple):
    """A forge's token, as git sends it."""

    origin: str
    """The scheme, host and port that the token is for."""
    user: str
    token: RenewedToken

    def run(self, command: Callable[..., str], config: Mapping[str, str], further: Mapping[str, str]) -> str:
        """Call `command`, which runs git, with the token. After HTTP 401, retry once with a renewed token."""
        settings = {key: value for key, value in config.items() if not key.startswith("credential.")}
        # The empty helper turns off the user's own, which would store the token in a file.
        settings |= {"credential.helper": "", f"credential.{self.origin}.helper": _HELPER % self.user}
        token = self.token.get()
        try:
            return command(config=settings, further={**further, _TOKEN_VARIABLE: token})
        except GitFailed as failed:
            if failed.http_status != HTTPStatus.UNAUTHORIZED or (renewed := self.token.get(token)) == token:
                raise
        return command(config=settings, further={**further, _TOKEN_VARIABLE: renewed})


class Route(NamedTuple):
    """The URL, git settings and token with which git reaches a remote. Each may hold credentials."""

    url: str
    config: Mapping[str, str] | None = None
    login: GitLogin | None = None

    def run(
        self,
        repository: Path,
        arguments: Sequence[str],
        *,
        deadline: float = DEADLINE_SECONDS,
        config: Mapping[str, str] | None = None,
        further: Mapping[str, str] | None = None,
    ) -> str:
        """Run a git command with this route's settings and token, and return its standard output.

        If the token is refused, the command is retried with git's own credentials, since the token may be for
        other repositories.
        """
        settings = {**(self.config or {}), **(config or {})}
        command = partial(git, repository, arguments, deadline=deadline, config=settings, further=further)
        if self.login is None:
            return command()
        try:
            return self.login.run(command, settings, further or {})
        except GitFailed as failed:
            if not _is_login_refused(failed) and arguments[0] != "lfs":  # git-lfs leaves no trace to judge
                raise
            with_token = failed
        try:
            return command()
        except GitFailed as failed:
            if _is_login_refused(failed):
                raise with_token from failed
            raise


def _is_login_refused(failed: GitFailed) -> bool:
    return failed.reply is HostReply.REFUSED and not failed.rejection
