"""The page of a result shows what Apply brings."""

import re
from functools import partial
from unittest.mock import AsyncMock, Mock

import pytest

from codeconvoy.orchestrator.actions.applying.merge_check import GoalRefused, MergeRefused
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.ui.board.actions import apply_goal, apply_result, send_message
from codeconvoy.orchestrator.ui.board.diffs import split_diff
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.goal_files import GoalFiles
from codeconvoy.orchestrator.ui.board.live import describe
from codeconvoy.orchestrator.ui.board.pages import drafts, overview, result
from codeconvoy.orchestrator.ui.board.pages import task as task_page
from codeconvoy.orchestrator.ui.board.pages.job_lanes import lanes_of
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.ui.board.review.actions import save_comment
from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.tasks.drafts import Patch
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.parts.attachments import Attachment, Upload
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.llm.prompt_store import EntryKind, TranscriptEntry
from codeconvoy.workers.runtime.projection.task_records import read_attachment
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.samples.pictures import png
from tests.support.worlds.board_visits import visit
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    repo = repository(tmp_path / "shop", {"notes": b"one\n"})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, lambda task, request, files: {task.goal: f"{request}\n"}, "true") as running:
        yield running


def read(jobs, job, **query):
    """Return the page's HTML, and the hunks of each file."""
    view = visit(jobs, job, result.show, **query)
    hunks = {file.path: file.hunks.strip() for file in view.values["diff"].section.files}
    return Renderer(str, is_read_only=False).page(view), hunks


def click_apply(jobs, job, html):
    form = Form({name: [value] for name, value in re.findall(r'name="(branch|commit)" value="(.*?)"', html)})
    visit(jobs, job, lambda visit: apply_result(visit, form))


@pytest.mark.extended
def test_git_gets_the_diff_that_was_shown_after_two_jobs_and_a_drop(jobs):
    git(jobs.repo, "remote", "add", "origin", str(jobs.repo))
    first = jobs.run("a", "b")
    stale, _ = read(jobs, first)
    jobs.run("c")
    with pytest.raises(BadInput, match="has changed since"):
        click_apply(jobs, first, stale)
    assert list(read(jobs, first, goal=goal_ids(first)["b"], view="split")[1]) == ["b"]
    jobs.undo(goal_ids(first)["b"])
    html, shown = read(jobs, first)
    assert list(shown) == ["a", "c"]
    assert "Passes the check" in html

    git(jobs.repo, "tag", "before")
    click_apply(jobs, first, html)
    assert {file.path: file.hunks.strip() for file in split_diff(git(jobs.repo, "diff", "before"))} == shown
    applied, _ = read(jobs, first)
    assert "Applied to" in applied
    assert "Open pull request" in html
    assert "Open pull request" not in applied

    later = jobs.run("d")
    assert list(read(jobs, later)[1]) == ["d"]
    html, earlier = read(jobs, first)
    assert "Earlier result" in html
    assert earlier == shown


@pytest.mark.extended
def test_the_questions_name_the_goal_to_drop_and_the_unsent_comments(jobs):
    job = jobs.run("a")
    assert "You have not sent" not in read(jobs, job)[0]
    form = Form({"goal": [goal_ids(job)["a"]], "text": ["Why?"]})
    visit(jobs, job, lambda visit: save_comment(visit, form))
    html, _ = read(jobs, job)
    assert "You have not sent 1 comment." in html
    assert "“a”: drop the goal?" in html


def test_a_conflict_is_the_verdict_and_update_is_the_button(jobs):
    job = jobs.run("a")
    commit(jobs.repo, {"a": b"mine\n"})
    html, _ = read(jobs, job)
    assert "Conflicts with your branch" in html
    assert ">Update<" in html
    assert "Apply to" not in html


@pytest.mark.extended
def test_separate_workspaces_are_shown_and_applied_together(jobs):
    jobs.run("a", branch="one")
    job = jobs.run("b", branch="two")
    html, shown = read(jobs, job)
    click_apply(jobs, job, html)
    assert git(jobs.repo, "ls-files").split() == [*shown, "notes"] == ["a", "b", "notes"]


@pytest.mark.parametrize(
    ("path", "blobs", "pictures"),
    [
        ("logo.PNG", "0000000..b2b2b20", (("after", "b2b2b20"),)),
        ("logo.jpg", "a1a1a1a..b2b2b2b 100644", (("before", "a1a1a1a"), ("after", "b2b2b2b"))),
        ("logo.gif", "a1a1a1a..0000000", (("before", "a1a1a1a"),)),
        ("logo.zip", "a1a1a1a..b2b2b2b 100644", ()),
    ],
)
def test_a_diff_names_the_versions_of_a_picture(path, blobs, pictures):
    (file,) = split_diff(f"diff --git a/{path} b/{path}\nindex {blobs}\nBinary files a and b differ\n")
    assert file.pictures == pictures


@pytest.mark.extended
def test_each_goal_can_be_applied_alone_and_a_dropped_one_restored(jobs):
    def offered(action):
        return sorted(name for name, task in goals.items() if f"/tasks/{task}/{action}" in html)

    job = jobs.run("a", "b", "c")
    goals = goal_ids(job)
    jobs.undo(goals["a"])
    html, _ = read(jobs, job)
    assert offered("apply") == offered("adapt") == ["b", "c"]
    assert offered("restore") == ["a"]

    form = Form({name: [value] for name, value in re.findall(r'name="(branch|commit)" value="(.*?)"', html)})
    visit(jobs, job, lambda visit: apply_goal(visit, form), task=goals["c"])
    assert git(jobs.repo, "ls-files").split() == ["c", "notes"]
    html, shown = read(jobs, job)
    assert list(shown) == ["b"]
    assert offered("apply") == []


@pytest.mark.extended
def test_the_diff_of_a_working_goal_has_its_edits(jobs, monkeypatch):
    patch = Patch(b"diff --git a/a b/a\n--- a/a\n+++ b/a\n@@ -1 +1 @@\n-old\n+halfway\n", {})
    stored = AsyncMock(return_value=patch)
    monkeypatch.setattr(drafts, "read_stored_edits", stored)
    jobs.wait(jobs.memory.pause.acquire())
    job_id = jobs.submit(jobs.spec("a"))

    async def begun():
        job = await jobs.fleet.jobs().job(job_id)
        return job if job and job.units else None

    job = jobs.wait(jobs.memory.until(begun))
    goal = goal_ids(job)["a"]
    whole, _ = read(jobs, job)
    assert "Diff of a" in whole
    assert "halfway" not in whole, "Apply does not bring it"
    own, _ = read(jobs, job, goal=goal)
    assert "halfway" in own
    assert "No file differs" not in whole + own
    stored.side_effect = Unavailable("broker", "it is down", "Start it")
    assert "it is down" in read(jobs, job, goal=goal)[0]
    jobs.memory.pause.release()
    jobs.wait(jobs.memory.end_of(job_id))
    assert 'id="draft"' not in read(jobs, job, goal=goal)[0]


@pytest.mark.extended
def test_a_long_goal_keeps_its_title_whatever_its_commits_are_called(jobs, monkeypatch):
    title = AsyncMock(return_value="Align the header")
    monkeypatch.setattr("tests.support.worlds.goal_jobs._Coder._request", title)
    prompt = "The header looks wrong on a phone, as you can see in the attached screenshot"
    job = jobs.run(prompt, "short")
    title.return_value = "Correct a typo"
    jobs.tell(goal_ids(job)[prompt], "One more thing")
    assert re.findall(r'aria-label="Diff of (.*?)"', read(jobs, job)[0]) == [prompt, "short"]


@pytest.mark.parametrize(
    "error",
    [
        BadInput("TASK", "it clashes", "Add --file", on_board="Ask its agent"),
        BadInput("--budget", "it clashes", "Leave it out"),
        MergeRefused("job", "it clashes", "Add --no-check"),
        GoalRefused("goal", "it clashes", "", can_adapt=True),
    ],
)
def test_a_refusal_names_no_flag_or_argument_of_a_command(error):
    assert " clashes. " in describe(error)
    assert not re.search("--|TASK|convoy", describe(error))


@pytest.mark.parametrize(
    ("field", "reason", "start"),
    [
        ("text", "it is empty", "The text is empty"),
        ("job", "its result has changed", "The job's result has changed"),
        ("max_rounds", "it is 0", "It is 0"),
        ("shop/a.py", "it does not parse", "shop/a.py: it does not parse"),
    ],
)
def test_a_refusal_is_a_sentence_that_names_a_file_but_no_field(field, reason, start):
    assert describe(BadInput(field, reason, "Mend it")) == f"{start}. Mend it."


@pytest.mark.extended
def test_the_diff_of_a_goal_has_apply_only_if_it_is_the_whole_result(jobs):
    job = jobs.run("a", "b")
    part, _ = read(jobs, job, goal=goal_ids(job)["a"])
    assert "Apply to main" not in part
    assert "To apply, show the whole result" in part
    jobs.undo(goal_ids(job)["b"])
    whole, _ = read(jobs, job, goal=goal_ids(job)["a"])
    assert "Apply to main" in whole
    assert "convoy apply" not in part + whole
    assert "Open pull request" not in whole, "there is no remote"


def read_task(jobs, job, *said):
    entries = [TranscriptEntry(at=0, round=1, kind=EntryKind.AGENT, text=text) for text in said]
    prompts = Mock(transcript=AsyncMock(return_value=(entries, "")))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(jobs.fleet), "prompts", lambda _: prompts)
        patch.setattr(task_page, "read_calls", AsyncMock(return_value=()))
        view = visit(jobs, job, task_page.show, task=goal_ids(job)["a"])
    return Renderer(str, is_read_only=False).page(view)


def run_with_report(jobs, **fields):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("tests.support.worlds.goal_jobs.Worked", partial(Worked, report=AgentReport(**fields)))
        return jobs.run("a")


@pytest.mark.extended
def test_an_incomplete_goal_is_marked_on_every_page(jobs):
    job = run_with_report(jobs, is_incomplete=True, caveats=("No logo.",))
    render = Renderer(str, is_read_only=False).content
    assert re.search('data-confirm="Change the branch[^"]*incomplete', read(jobs, job)[0])
    assert "incomplete" in [lane.status for lane in lanes_of(JobView(job), 10)]
    assert "No logo." in render(visit(jobs, job, overview.show)).partition('id="results"')[0]
    assert "is-incomplete" in read_task(jobs, job)


@pytest.mark.extended
def test_a_picture_stays_where_the_report_has_it(jobs):
    named = Attachment(name="~/é.png", sha256="a" * 64, size=1, picture_format="png")
    other = Attachment(name="~/b.png", sha256="b" * 64, size=1, picture_format="png")
    did = '![a "<b>"](~/é.png) ![far](https://example.org/c.png)'
    job = run_with_report(jobs, did=did, pictures=(named, other))
    first, _ = read(jobs, job)
    jobs.tell(goal_ids(job)["a"], "One more thing")
    for html in (first, read(jobs, job)[0]):
        report, _, below = html.partition('<dl class="report">')[2].partition("</dl>")
        assert re.findall('<img src="(.*?)"', report) == [f"/pictures/{named.sha256}"]
        assert re.findall('<img src="(.*?)"', below) == [f"/pictures/{other.sha256}"]
        assert "<b>" not in report


@pytest.mark.extended
def test_a_conversation_and_an_earlier_report_show_their_pictures(jobs):
    picture = Attachment(name="cart.png", sha256="a" * 64, size=1, picture_format="png")
    text = "![the cart](cart.png)"
    job = run_with_report(jobs, did="Done", earlier=(text,), pictures=(picture,))
    html, _ = read(jobs, job)
    assert html.count('alt="the cart"') == 1
    assert 'class="gallery"' in html, "a current picture is not folded away"
    assert read_task(jobs, job, text).count('alt="the cart"') == 2


def test_an_older_text_gets_no_picture_that_a_follow_up_has_taken_again():
    old, new = (Attachment(name="cart.png", sha256=digit * 64, size=1) for digit in "01")
    other = Attachment(name="list.png", sha256="2" * 64, size=1)
    assert GoalFiles((), current=(new,), earlier=(old, other)).unambiguous == (other,)


@pytest.mark.extended
def test_a_running_board_offers_a_pull_request_after_the_first_remote_was_added(jobs):
    async def look_twice(visit):
        before = await result.read_result(visit, job)
        git(jobs.repo, "remote", "add", "origin", str(jobs.repo))
        after = await result.read_result(visit, job)
        return before.can_publish, after.can_publish

    job = jobs.run("a")
    assert visit(jobs, job, look_twice) == (False, True)


@pytest.mark.extended
def test_a_message_on_the_page_of_a_task_takes_a_picture(jobs, monkeypatch):
    continuations = []

    async def steer(action):
        continuations.append(await action(Steering(jobs.fleet, Settings(cache=jobs.fleet.cache), print)))
        return continuations[-1]

    async def send(visit):
        await send_message(visit, Form({"text": ["Like this"]}, {field: [Upload.of("cart.png", png())]}))

    monkeypatch.setattr(Visit, "control", Mock(steer=steer))
    job = jobs.run("a")
    (field,) = re.findall('type="file" name="(.*?)"', read_task(jobs, job))
    visit(jobs, job, send, task=goal_ids(job)["a"])
    jobs.finish(continuations[0].successor)
    (file,) = jobs.rounds[-1].messages[-1].attachments
    assert jobs.wait(read_attachment(jobs.fleet.records(), file)) == png()
