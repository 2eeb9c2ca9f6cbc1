"""The job that the board's form asks for."""

from types import SimpleNamespace

import pytest

from codeconvoy.orchestrator.actions.submit import preview
from codeconvoy.orchestrator.fleet.connection import roles_of
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.live import describe
from codeconvoy.orchestrator.ui.board.pages.new_job import job_of_form
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.attachments import Upload
from tests.support.samples.git_repos import repository

PICTURE = Upload.of("image.png", b"\x89PNG\r\n")
DEFAULTS = b'agent = "claude-code"\ncheck = "make test"\nbudget = 7\n'


@pytest.fixture
def shop(tmp_path, monkeypatch):
    path = repository(tmp_path / "shop", {"convoy.toml": DEFAULTS})
    monkeypatch.chdir(path)
    return str(path)


@pytest.fixture
def job_of(shop, tmp_path):
    def job_of(goals=("Fix it",), files=(), allowed=(shop,), **texts):
        fleet = SimpleNamespace(cache=tmp_path / "cache", redact=str)
        form = Form({"goals": goals} | {name: [text] for name, text in texts.items()}, dict(files))
        return preview(job_of_form(form, fleet, allowed), roles_of(load_settings()), fleet.cache).spec

    return job_of


@pytest.mark.parametrize("names_repository", [False, True])
def test_each_goal_gets_its_own_files_and_the_chosen_agent_and_model(job_of, shop, names_repository):
    place = {"repository": shop} if names_repository else {}
    goals = ["One", " ", "Three"]
    job = job_of(
        goals,
        {"attach-3": [PICTURE]},
        agent="codex",
        model="gpt-5.4",
        effort="max",
        check="true",
        budget="2",
        **place,
    )
    assert {task.goal: task.attachments for task in job.tasks} == {"One": (), "Three": (PICTURE,)}
    assert {task.role for task in job.tasks} == {"codex"}
    assert job.efforts == {"codex": "max"}
    assert (job.models, job.check, job.budget.usd) == ({"codex": "gpt-5.4"}, "true", 2)


def test_a_named_repository_sets_what_is_left_empty(job_of, shop):
    empty = dict.fromkeys(("ref", "model", "check", "budget", "parallel"), "")
    job = job_of(files={"attach-1": [PICTURE]}, repository=shop, plan="on", **empty)
    assert (job.planner, job.check, job.budget.usd) == ("claude-code", "make test", 7)
    assert job.attachments == (PICTURE,)


@pytest.mark.parametrize("allowed", [(), ("/repositories/*",)])
def test_a_repository_that_no_list_allows_is_refused(job_of, shop, allowed):
    with pytest.raises(BadInput, match="CONVOY_ALLOW_REPOSITORIES"):
        job_of(repository=shop, allowed=allowed)


def test_a_named_repository_never_runs_without_a_budget_by_omission(job_of, tmp_path):
    bare = str(repository(tmp_path / "bare", {"a": b""}))
    for typed in ("", "0"):
        job = job_of(repository=bare, allowed=(bare,), agent="codex", check="true", budget=typed)
        assert job.budget.is_unlimited == bool(typed)
    assert job_of(repository=bare, allowed=(bare,), agent="codex", check="true", budget="3").budget.usd == 3


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"goals": [" "]}, "No goal is written. Give each agent something to do."),
        ({"goals": ["a\0"]}, "The goal is not valid UTF-8, or contains a NUL character. Send plain text."),
        ({"goals": ["a", "b"], "plan": "on"}, "not 2. Join them in one box, or start each by itself."),
        ({"model": "a b"}, "'a b' is not the name of a model. Give one such as sonnet."),
        ({"budget": "1e30"}, "1e+30 is out of range. Use 0 to 2147483647."),
        ({"budget": "inf"}, "'inf' is not an amount of dollars. Give a number; 0 means no limit."),
        ({"agent": "aider", "effort": "max"}, "Use claude-code or codex, or leave the effort out."),
    ],
)
def test_a_refusal_names_no_field_or_flag(job_of, fields, message):
    with pytest.raises(BadInput) as refused:
        job_of(**{"agent": "codex"} | fields)
    assert describe(refused.value).endswith(message)
    assert ":" not in describe(refused.value)


def test_a_picture_without_a_text_is_refused(job_of):
    with pytest.raises(BadInput, match="goal 2: it has files, but no text"):
        job_of(["One", ""], {"attach-2": [PICTURE]}, agent="codex")


@pytest.mark.parametrize(
    "goal",
    ["---\ntags: x\n---\nAdd a fee", "# Fees\nOne\n\n---\nTwo", "Deploy:\na: 1\n---\nb: 2"],
)
def test_a_pasted_text_stays_one_goal(job_of, goal):
    assert [task.goal for task in job_of([goal], agent="codex").tasks] == [goal]
