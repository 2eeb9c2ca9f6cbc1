"""Decides which users of a forge may start paid work of agents, with their issues and comments."""

from collections.abc import Iterable, Mapping
from typing import Self

from codeconvoy.workers.forge.protocol import Forge


class TrustedUsers:
    """The users who may start work: those with write access, the token's own, and those of `--trust`."""

    def __init__(
        self,
        forge: Forge,
        own_login: str,
        named: Iterable[str],
        write_access: Mapping[str, bool | None] | None = None,
    ) -> None:
        self._forge = forge
        self.own_login = own_login
        self._named = {login.lower() for login in named}
        self.write_access = dict(write_access or {})
        """The forge's answers so far. A user who is only named has none."""

    @classmethod
    async def of(cls, forge: Forge, named: Iterable[str]) -> Self:
        return cls(forge, await forge.own_login(), named)

    async def doubt_about(self, login: str, *, is_bot: bool = False) -> str:
        """Return why a user is not trusted; empty if the user is. A bot must be named in `--trust`."""
        if is_bot and login.lower() not in self._named:  # on GitLab, each access token is a member
            return f"{login} is a bot"
        if login and login.lower() in (self.own_login.lower(), *self._named):
            return ""
        if (can_write := await self.can_write(login)) is None:
            return f"the token may not see whether {login} has write access"
        if can_write:
            return ""
        return f"{login or 'a deleted user'} has no write access"

    async def can_write(self, login: str) -> bool | None:
        """Return whether a user has write access to the repository; None if the token may not see that.

        The forge is asked only once for each user.
        """
        if login.lower() not in self.write_access:
            self.write_access[login.lower()] = await self._forge.can_write(login)
        return self.write_access[login.lower()]
