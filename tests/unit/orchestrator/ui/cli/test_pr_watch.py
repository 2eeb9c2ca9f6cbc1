"""`convoy pr fix --watch`, while the forge lags behind and people end the pull request."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest
import typer

from codeconvoy.orchestrator.ui.cli.commands import pr
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.pull_records import PullRequestState
from codeconvoy.workers.git.forge.protocol import PullRequest
from tests.support.worlds.job_world import spec

MERGEABLE = PullRequest(1, "url", PullRequestState.OPEN, "", "", is_draft=False, author="bot", commit="tip")
OUTDATED = replace(MERGEABLE, needs_update=True)
MERGED = replace(MERGEABLE, state=PullRequestState.MERGED)
CLOSED = replace(MERGEABLE, state=PullRequestState.CLOSED)


def watch(monkeypatch, answers, outcome, tips=lambda *_: ("tip", "base")):
    """Watch a forge that gives these answers, and return the number of updates, which all have `outcome`."""
    forge = Mock(pull_request=AsyncMock(side_effect=answers))
    work = Mock(jobs=[])

    def run_spec(update, *_, **__):
        if isinstance(outcome, BadInput):
            raise outcome
        work.jobs.append(Mock(status=outcome, reason="its reason", **{"ledger.total.usd": 0}))
        work.jobs[-1].spec = update

    monkeypatch.setattr(pr, "open_forge", lambda *_: nullcontext(forge))
    monkeypatch.setattr(pr, "read_feedback", AsyncMock(return_value=Mock(items=[], skipped=[], ignored=[])))
    monkeypatch.setattr(pr, "named_group", lambda *_: nullcontext())
    monkeypatch.setattr(pr, "stored_fleet", lambda writes: nullcontext())
    monkeypatch.setattr(pr, "with_fleet", lambda use: asyncio.run(use(None)))
    monkeypatch.setattr(pr, "find_workspace", AsyncMock())
    monkeypatch.setattr(pr, "read_work", AsyncMock(return_value=work))
    monkeypatch.setattr(pr, "plan_merge", AsyncMock(return_value=spec(pull_request=PullRequestSpec())))
    monkeypatch.setattr(pr, "fetch_unmerged_tips", Mock(side_effect=tips))
    monkeypatch.setattr(pr, "require_host", Mock())
    monkeypatch.setattr(pr, "run_spec", run_spec)
    pr.fix("1", watch=True, budget=0, interval=0)
    return len(work.jobs)


@pytest.mark.parametrize("ended", [MERGED, CLOSED])
def test_a_watch_succeeds_if_the_pull_request_ends_during_its_update(monkeypatch, capsys, ended):
    assert watch(monkeypatch, [OUTDATED, ended], JobStatus.FAILED) == 1
    assert f"is {ended.state}" in capsys.readouterr().out


def test_a_failed_update_of_an_open_pull_request_fails_the_watch(monkeypatch, capsys):
    with pytest.raises(typer.Exit) as ended:
        watch(monkeypatch, [OUTDATED, OUTDATED], JobStatus.FAILED)
    assert ended.value.exit_code == 1
    assert "ended failed: its reason" in capsys.readouterr().out


def test_a_refused_update_is_an_error_only_while_the_pull_request_is_open(monkeypatch, capsys):
    refusal = BadInput("workspace", "its reason", "Its remedy")
    watch(monkeypatch, [OUTDATED, MERGED], refusal)
    assert "is merged" in capsys.readouterr().out
    for answer in (OUTDATED, Unavailable(pr.SERVICE, "it is down", "Wait")):
        with pytest.raises(BadInput, match="its reason"):
            watch(monkeypatch, [OUTDATED, answer, MERGED], refusal)


def test_a_tip_is_updated_once_while_the_forge_lags(monkeypatch):
    assert watch(monkeypatch, [OUTDATED, OUTDATED, OUTDATED, MERGED], JobStatus.SUCCEEDED) == 1


def test_a_false_alarm_does_not_hide_a_later_conflict_of_the_same_tip(monkeypatch):
    assert watch(monkeypatch, [OUTDATED, MERGEABLE, OUTDATED, MERGED], JobStatus.SUCCEEDED) == 2


@pytest.mark.parametrize(
    ("tips", "updates"),
    [
        pytest.param([(), ()], 0, id="resolved already"),
        pytest.param([("tip", "base"), ("tip", "newer base")], 2, id="a new conflict"),
        pytest.param(BadInput("repository", "it is elsewhere", "Clone it"), 1, id="no access"),
    ],
)
def test_git_overrules_a_stale_flag(monkeypatch, tips, updates):
    assert watch(monkeypatch, [OUTDATED, OUTDATED, MERGED], JobStatus.SUCCEEDED, tips) == updates
