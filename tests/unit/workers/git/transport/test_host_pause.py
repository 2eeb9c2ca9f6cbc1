"""Tasks wait for a rate limit or a silent host, and send no request meanwhile."""

from unittest.mock import Mock

import pytest

from codeconvoy.schemas.errors import NoAnswer, Paused, RateLimited, Unreachable
from codeconvoy.schemas.text.git_hosts import host_part
from codeconvoy.workers.git.transport import command
from codeconvoy.workers.git.transport.host_pause import HostPause
from codeconvoy.workers.git.transport.remote_refs import remote_refs
from codeconvoy.workers.git.transport.routes import Route
from codeconvoy.workers.machine.run_program import ProgramTimeout


def is_admitted(pause, host):
    try:
        with pause.obeying(host):
            return True
    except Paused:
        return False


def test_a_rate_limit_pauses_all_requests_to_its_host_until_its_end():
    now = 0
    pause = HostPause(lambda: now)
    with pytest.raises(Paused, match="used up"), pause.obeying("a"):
        raise RateLimited("git forge", "it is used up", 600)
    now = 599
    assert not is_admitted(pause, "a")
    assert is_admitted(pause, "b")
    now = 600
    assert is_admitted(pause, "a")


@pytest.mark.parametrize(("failure", "admits_others"), [(NoAnswer, False), (Unreachable, True)])
def test_after_a_time_out_one_task_probes_until_the_host_answers(failure, admits_others):
    pause = HostPause()
    for _ in range(2):
        with pytest.raises(failure), pause.obeying("a"):
            raise failure("git remote", "it is down", "Wait")
    with pause.obeying("a"):
        assert is_admitted(pause, "a") == admits_others
        assert is_admitted(pause, "b")
    with pause.obeying("a"):
        assert is_admitted(pause, "a")


def test_the_repositories_of_a_host_share_its_pause():
    repositories = ["git://a.test:7/x/y", "git@a.test:x/y", "/code/a:b"]
    assert [*map(host_part, repositories)] == ["git://a.test:7", "git@a.test:", ""]


def test_a_remote_that_times_out_is_silent(monkeypatch):
    monkeypatch.setattr(command, "_list_config", Mock(return_value=[]))
    monkeypatch.setattr(command, "run_program", Mock(side_effect=ProgramTimeout(["git"], 60)))
    with pytest.raises(NoAnswer):
        remote_refs(Route("git://a.test/x"))
