"""Whose words on a forge may start paid work."""

from asyncio import run
from unittest.mock import AsyncMock

import pytest

from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers


@pytest.mark.parametrize(
    ("login", "is_bot", "can_write", "is_trusted"),
    [
        ("Ann", False, True, True),
        ("Ann", False, False, False),
        ("Ann", False, None, False),
        ("Ann", True, True, False),
        ("OWN", False, False, True),
        ("NAMED", True, False, True),
        ("", False, False, False),
    ],
)
def test_writers_and_named_users_are_trusted_and_a_bot_has_to_be_named(login, is_bot, can_write, is_trusted):
    forge = AsyncMock(**{"can_write.return_value": can_write})
    users = TrustedUsers(forge, "Own", ["Named", ""])
    for _ in range(2):
        assert (run(users.doubt_about(login, is_bot=is_bot)) == "") is is_trusted
    assert forge.can_write.await_count <= 1
