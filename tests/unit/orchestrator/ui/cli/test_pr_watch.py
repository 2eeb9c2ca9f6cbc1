"""`convoy pr fix --watch`, while the forge lags behind and people end the pull request."""

from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest
import typer

from codeconvoy.orchestrator.ui.cli.commands import pr
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.workers.git.forge.protocol import PullRequest, PullRequestState

MERGEABLE = PullRequest(1, "url", PullRequestState.OPEN, "", "", is_draft=False, author="bot", commit="tip")
OUTDATED = replace(MERGEABLE, needs_update=True)
MERGED = replace(MERGEABLE, state=PullRequestState.MERGED)
CLOSED = replace(MERGEABLE, state=PullRequestState.CLOSED)


def watch(monkeypatch, answers, status):
    """Watch a forge that gives these answers, and return the number of updates. Each ends with `status`."""
    forge = Mock(pull_request=AsyncMock(side_effect=answers))
    run_update = Mock(return_value=[Mock(status=status, reason="its reason")])
    monkeypatch.setattr(pr, "open_forge", lambda *_: nullcontext(forge))
    monkeypatch.setattr(pr, "read_feedback", AsyncMock(return_value=Mock(items=[], skipped=[], ignored=[])))
    monkeypatch.setattr(pr, "named_group", lambda *_: nullcontext())
    monkeypatch.setattr(pr, "stored_fleet", lambda writes: nullcontext())
    monkeypatch.setattr(pr, "with_fleet", lambda _: Mock(jobs=[]))
    monkeypatch.setattr(pr, "require_host", Mock())
    monkeypatch.setattr(pr._Fixer, "_run", run_update)
    pr.fix("1", watch=True, budget=0, interval=0)
    return run_update.call_count


@pytest.mark.parametrize("ended", [MERGED, CLOSED])
def test_a_pull_request_that_ends_during_its_update_ends_the_watch_well(monkeypatch, capsys, ended):
    assert watch(monkeypatch, [OUTDATED, ended], JobStatus.FAILED) == 1
    assert f"is {ended.state}" in capsys.readouterr().out


def test_a_failed_update_of_an_open_pull_request_fails_the_watch(monkeypatch, capsys):
    with pytest.raises(typer.Exit) as ended:
        watch(monkeypatch, [OUTDATED, OUTDATED], JobStatus.FAILED)
    assert ended.value.exit_code == 1
    assert "ended failed: its reason" in capsys.readouterr().out


def test_a_tip_is_updated_once_while_the_forge_lags(monkeypatch):
    assert watch(monkeypatch, [OUTDATED, OUTDATED, OUTDATED, MERGED], JobStatus.SUCCEEDED) == 1


def test_a_false_alarm_does_not_hide_a_later_conflict_of_the_same_tip(monkeypatch):
    assert watch(monkeypatch, [OUTDATED, MERGEABLE, OUTDATED, MERGED], JobStatus.SUCCEEDED) == 2
