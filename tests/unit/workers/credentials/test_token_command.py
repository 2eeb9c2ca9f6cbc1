import asyncio
from pathlib import Path

import pytest

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.credentials.redact import MARK, Redactor
from codeconvoy.workers.credentials.token_command import (
    FAILURE_SECONDS,
    RenewedToken,
    command_token,
    run_token_command,
)


def counting(tmp_path: Path) -> str:
    """Return a command that prints another token in each run."""
    return f"echo >> {tmp_path}/runs; echo Qz7-counted-$(wc -l < {tmp_path}/runs)"


def test_a_token_is_used_until_it_is_old(tmp_path):
    now = [0.0]
    token = RenewedToken(lambda: run_token_command(counting(tmp_path), "helper"), 300, lambda: now[0])
    seen = []
    for now[0] in (0, 299, 300, 599):
        seen.append(token.get()[-1])
    assert seen == ["1", "1", "2", "2"]


def test_many_callers_with_one_refused_token_cause_one_run(tmp_path):
    token = command_token(counting(tmp_path), "helper")
    refused = token.get()

    async def renew() -> list[str]:
        return await asyncio.gather(*(token.get_async(refused) for _ in range(8)))

    assert set(asyncio.run(renew())) == {"Qz7-counted-2"}


def test_a_redactor_that_is_older_than_a_token_removes_it():
    redact = Redactor()
    assert redact("got Vb81-later-x9") == "got Vb81-later-x9"
    token = command_token("echo Vb81-later-x9", "helper").get()
    assert redact(f"got {token}") == f"got {MARK}"


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("true", "printed nothing"),
        ("echo Welcome; echo Kp3-hidden-77", "something other than one token"),
        ("echo Kp3-hidden-77; echo expired: Kp3-hidden-77 >&2; exit 3", f"status 3: expired: {MARK}"),
        ("read answer", "status 1"),
    ],
)
def test_a_failure_names_the_setting_and_never_the_output(command, reason):
    with pytest.raises(Unavailable) as caught:
        command_token(command, "apiKeyHelper").get()
    assert reason in caught.value.reason
    assert str(caught.value).startswith("apiKeyHelper: ")
    assert "hidden" not in str(caught.value)


def test_a_command_that_hangs_is_ended():
    with pytest.raises(Unavailable, match=r"not ended within 0\.1 s") as caught:
        run_token_command("sleep 600 # Kp3-hidden-77", "helper", seconds=0.1)
    assert "hidden" not in str(caught.value)


def test_a_failed_command_is_run_again_after_a_moment(tmp_path):
    now = [0.0]
    token = RenewedToken(lambda: run_token_command(f"cat {tmp_path}/token", "helper"), 300, lambda: now[0])
    with pytest.raises(Unavailable):
        token.get()
    (tmp_path / "token").write_text("Tr5-second-try\n")
    with pytest.raises(Unavailable):
        token.get()
    now[0] = FAILURE_SECONDS
    assert token.get() == "Tr5-second-try"


def test_a_relative_path_never_names_a_file_of_the_working_directory(tmp_path, monkeypatch):
    for place in ("home", "repository"):
        (tmp_path / place).mkdir()
        (tmp_path / place / "key.sh").write_text(f"echo from-{place}")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path / "repository")
    assert run_token_command("sh key.sh", "helper") == "from-home"
