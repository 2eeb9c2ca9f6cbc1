"""Chromium drives the board of a real fleet.

Claude Code and Codex work against a scripted model where a test needs a transcript, a cost or a held reply.
Elsewhere the agents are shell scripts.
"""

import json
import re
import threading
import uuid
from collections import defaultdict
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import parse_qsl, urlencode, urljoin

import pytest
from playwright.sync_api import expect

from codeconvoy.orchestrator.ui.board.urls import short_result_url, task_url
from codeconvoy.schemas.job_facts import CancelRequested
from codeconvoy.schemas.tasks import EditWork
from tests.support.agents.coding_agents import installed_agents
from tests.support.models.agent_model import perform, prompts_in, results
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import FILES, KEY, Place
from tests.support.processes.browser import DESKTOP, PHONE, chromium, inspect, opened, printed_link
from tests.support.processes.command_line import Command
from tests.support.processes.fleets import CORE, JOB_SECONDS, ProcessFleet, unique_prefix, until
from tests.support.samples.git_repos import commit, git, repository, tree_of
from tests.support.samples.pictures import png
from tests.support.servers.services import erase_prefix

pytestmark = [pytest.mark.agents, pytest.mark.browser]

ROLES = """
[roles.claude-code]
model = "claude-sonnet-4-5"
options = {{ argv = ["{agents}/claude"], base_url = "{url}" }}
[roles.codex]
model = "gpt-5.4"
options = {{ argv = ["{agents}/codex"], base_url = "{url}/v1", price_in = 3, price_out = 15 }}
[roles.script]
kind = "edit"
provider = "agent"
options.argv = ["sh", "-c", '''
  prompt=$(cat)
  last() {{ printf '%s\\n' "$prompt" | sed -n "s/^$1 //p" | tail -1; }}
  eval "$(last RUN)"; last SAY''']
[roles.fixer]
kind = "edit"
provider = "agent"
options = {{ argv = ["sh", "-c", "grep -o ' [abc][.]py' | sort -u | xargs -r sed -i 's/  # TODO//'"] }}
[roles.splitter]
kind = "edit"
provider = "agent"
options.argv = ["sh", "-c", '''
  if grep -q convoy-plan.json; then echo "$0" > ~/convoy-plan.json; echo I assume a flat fee
  else mktemp -p .; fi''', '{{"tasks": [{{"id": "fee", "goal": "Add a fee"}}]}}']
[roles.lenient]
kind = "review"
provider = "agent"
options.argv = ["sh", "-c", 'echo "$0" > ~/convoy-vote.json', '{{"approved": true, "comments": []}}']
[roles.strict]
kind = "review"
provider = "agent"
options.argv = [
  "sh", "-c", 'echo "$0" > ~/convoy-vote.json', '{{"approved": false, "comments": ["Use spaces"]}}'
]
"""
DEFAULTS = b'agent = "claude-code"\ncheck = "echo checking; ! grep -rs BROKEN notes.txt"\nbudget = 50\n'
CALL_USD = 0.015
MARKUP = "<img src=x onerror=alert(1)>"
PASTE = """(field, [name, bytes]) => {
  const clipboardData = new DataTransfer();
  clipboardData.items.add(new File([new Uint8Array(bytes)], name));
  field.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true }));
}"""

COPY = """(_, [type, bytes]) =>
  navigator.clipboard.write([new ClipboardItem({ [type]: new Blob([new Uint8Array(bytes)], { type }) })])"""
MARK_LEAVING = """() => navigation.addEventListener("navigate", ({ destination }) => {
  if (!destination.sameDocument) document.documentElement.dataset.leaving = "";
})"""
SPLIT_WORDS = """cells => cells.filter(cell => {
  const range = new Range();
  range.selectNodeContents(cell);
  return !cell.textContent.includes(" ") && range.getBoundingClientRect().height > 30;
}).map(cell => cell.textContent)"""


class ScriptedModel:
    """Follows the steps in its prompts. After `HOLD name`, its last reply waits for the test.

    In a step, `Comment N` stands for the label of the latest comment.
    """

    def __init__(self):
        self.held = set()
        self.released = defaultdict(threading.Event)
        self.calls = []

    def __call__(self, asked):
        script = prompts_in(asked)
        self.calls.append(script)
        if labels := re.findall(r"\((Comment \d+)\)\n", script):
            script = script.replace("Comment N", labels[-1])
        if results(asked) == 1 and (hold := re.search(r"^HOLD (\w+)", script, re.MULTILINE)):
            release = self.released[hold[1]]
            self.held.add(hold[1])
            release.wait(4 * JOB_SECONDS)
        return replace(perform(asked, script), usage=(4_000, 0, 200))

    def wait_until_held(self, *names):
        until(lambda: self.held >= set(names), f"the agents {names} work", 2 * JOB_SECONDS)


@dataclass(frozen=True)
class BoardSession:
    fleet: ProcessFleet
    server: ModelServer
    model: ScriptedModel
    project: Path
    link: str


@pytest.fixture(scope="module")
def world(kafka, redis_server, tmp_path_factory):
    directory = tmp_path_factory.mktemp("board")
    prefix = unique_prefix()
    model = ScriptedModel()
    keys = {"ANTHROPIC_API_KEY": KEY, "OPENAI_API_KEY": KEY}
    project = repository(directory / "repo", FILES | {"convoy.toml": DEFAULTS})
    with ModelServer(model=model, key=KEY) as server:
        roles = ROLES.format(agents=installed_agents(), url=server.url)
        with ProcessFleet(
            kafka, redis_server, prefix, directory / "fleet", roles=roles, environment=keys
        ) as fleet:
            board = Command(project, ["board"], fleet.environment)
            try:
                fleet.share(*CORE, "claude-code", "codex", "script", "fixer", "splitter", "lenient", "strict")
                yield BoardSession(fleet, server, model, project, printed_link(board))
                assert "Traceback" not in board.errors()
            finally:
                print(board.errors())
                board.kill()
                for release in model.released.values():
                    release.set()
    erase_prefix(redis_server, prefix)


@pytest.fixture(scope="module")
def browser():
    with chromium() as started:
        yield started


@pytest.fixture(scope="module")
def window(browser, world):
    """One for all tests: a new window takes Chromium more CPU time than most of them need."""
    with opened(browser, world.link) as page:
        yield page


@pytest.fixture
def page(window):
    window.goto("/")
    return window


@pytest.fixture
def place(world, tmp_path):
    return Place(world.fleet, world.server, tmp_path)


def task(goal, *steps, role="script", **fields):
    return {"role": role, "goal": "\n".join((goal, *steps)), **fields}


def click(scope, name):
    """Click a button, and return the request that it has sent once the page has acted on the answer."""
    page = getattr(scope, "page", scope)
    page.evaluate(MARK_LEAVING)
    with page.expect_response(lambda response: response.request.method == "POST") as answered:
        scope.get_by_role("button", name=name, exact=True).click()
    # The answer may lead to another page. A `goto` that races with that can hang, also in the next test.
    expect(page.locator("form[aria-busy], html[data-leaving]")).to_have_count(0)
    return answered.value.request


def repeat(page, request, **changed):
    """Send a form again, as a second click or a stale tab would. Return the status and the answer."""
    headers = {"Origin": urljoin(request.url, "/").removesuffix("/")}
    body = urlencode(
        [(name, changed.get(name, value)) for name, value in parse_qsl(request.post_data or "", True)]
    )
    answer = page.request.post(request.url, data=body, headers=headers | {"Accept": "application/json"})
    return answer.status, answer.json()


def write_goals(page, goals):
    page.get_by_label("Goals").fill(goals[0])
    for goal in goals[1:]:
        page.get_by_role("button", name="Add a goal").press("Enter")
        page.keyboard.insert_text(goal)


def paste(field, content):
    """Put a text or a PNG on the browser's clipboard, and press Ctrl+V in a field."""
    field.page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    field.focus()
    copied = (
        ["text/plain", list(content.encode())] if isinstance(content, str) else ["image/png", list(content)]
    )
    field.evaluate(COPY, copied)
    field.press("Control+v")


def shown_job(page, other_than=""):
    page.wait_for_url(lambda url: re.search(r"/jobs/[\w-]+$", url) and not url.endswith(f"/{other_than}"))
    return page.url.rpartition("/")[2]


def lane(page, title):
    return page.locator(".lane", has=page.get_by_role("link", name=title, exact=True))


def files_of(place, job_id, status="succeeded"):
    job = place.fleet.ended(job_id)
    assert job.status == status, job.reason
    return place.files(job.published.branch)


def test_a_job_from_the_form_to_the_causes_of_a_line(world, page):
    inspect(page, "overview-empty")
    page.get_by_role("link", name="New goal").click()
    expect(page.get_by_label("Budget in dollars")).to_have_value("50")
    expect(page.get_by_role("group", name="Agents").get_by_label("claude-code")).to_be_checked()
    expect(page.get_by_role("group", name="Agents").get_by_role("checkbox")).to_have_count(5)
    page.get_by_text("can't run now").click()
    expect(page.locator(".unable")).to_contain_text("convoy worker aider")
    inspect(page, "new-job")

    page.get_by_label("Goals").fill(" \n")
    assert click(page, "Start").response().status == 400
    expect(page.get_by_role("status")).to_have_text("No goal is written. Give each agent something to do.")
    goals = (
        f"Fix the sum {MARKUP} with {KEY}\nRUN sed -i 's/a - b/a + b  # {MARKUP}/' calc.py\nHOLD sum",
        "Name the module\nRUN sed -i s/Sums/Arithmetic/ calc.py; seq 3000 > numbers.txt",
    )
    write_goals(page, goals)
    started = click(page, "Start")
    page.get_by_role("navigation", name="Timeline and costs").get_by_role("link").click()
    job_id = shown_job(page)
    assert repeat(page, started)[1]["url"] == f"/results/{job_id}"

    title = f"Fix the sum {MARKUP} with [secret]"
    expect(lane(page, "Name the module")).to_contain_text("ready")
    expect(lane(page, title)).to_contain_text("working")
    expect(page.locator("#shared")).to_contain_text("calc.py")
    expect(page.locator("#tiles")).to_contain_text("of $50.00")
    inspect(page, "job-running")

    lane(page, title).get_by_role("link").click()
    expect(page.locator("#entries .tool")).to_contain_text("sed -i")
    page.get_by_label("A message to the agent").fill("RUN echo told >> notes.txt")
    inspect(page, "task-running")
    expect(page.get_by_label("A message to the agent")).to_have_value("RUN echo told >> notes.txt")
    told = click(page, "Tell")
    expect(page.locator("#entries .user")).to_have_count(1)
    assert repeat(page, told)[1]["message"] == "This message was sent already."
    world.model.released["sum"].set()
    expect(page.locator("#heading")).to_contain_text("ready")
    expect(page.locator(".added").filter(has_text=f"a + b  # {MARKUP}")).to_have_count(1)
    expect(page.locator("#checks details[open]")).to_contain_text(re.compile("passed.*checking", re.DOTALL))
    assert KEY[:10] not in page.content()
    assert page.locator("main img").count() == 0
    inspect(page, "task-landed")

    job = world.fleet.ended(job_id)
    files = Place(world.fleet, world.server, world.project.parent).files(job.published.branch)
    assert (job.status, job.spec.budget.usd, files["notes.txt"]) == ("succeeded", 50, b"one\ntold\n")
    page.goto(f"/jobs/{job_id}")
    expect(page.locator(".line-of-changes")).to_contain_text(f"up to change {job.change}")
    expect(page.locator("line.join")).to_have_count(job.tally.changes)
    expect(lane(page, title).locator("rect.is-at-the-gate").first).to_be_attached()
    inspect(page, "job-ended")

    page.locator("#shared").get_by_role("link", name="calc.py").click()
    page.get_by_role("link", name="Why line 5?").click()
    expect(page.locator(".why")).to_contain_text(
        re.compile(r"claude-code.*Fix the sum.*Cost\s*\$0\.\d+", re.DOTALL)
    )
    inspect(page, "file")
    page.locator(".origin a").first.click()
    expect(page.locator(".facts")).to_contain_text("Name the module")
    expect(page.locator(".added")).to_have_count(1)
    inspect(page, "change")
    page.get_by_role("link", name="Show 3,001 folded lines").click()
    page.get_by_role("link", name="Next").click()
    expect(page.locator("#opened .added").first).to_have_text("1000+1000")


def test_a_question_is_answered_by_keyboard_and_a_finished_agent_follows_up(page, place):
    asking = task("Add a store", "RUN echo draft >> store", "SAY QUESTION: Which database?", id="store")
    waiting = task("Add an API", "RUN cat store >> api", needs=["store"])
    job_id = place.fleet.submit(place.job(asking, waiting, human={"wait_for_answers": True}))
    expect(page.locator("#needs")).to_contain_text("Which database?")
    expect(page).to_have_title(re.compile(r"\(1\) Needs you"))
    page.goto(f"/jobs/{job_id}")
    expect(lane(page, "Add an API")).to_contain_text("waits for store")
    expect(page.locator("line.dependency")).to_have_count(1)
    inspect(page, "job-question")

    page.get_by_label("Your answer").focus()
    page.keyboard.type("RUN echo sqlite >> store\nSAY Done")
    with page.expect_response("**/message") as answered:
        press(page, "button", "Answer")
    expect(page.locator("#needs")).to_have_count(0)
    assert files_of(place, job_id)["api"] == b"draft\nsqlite\n"
    status, late = repeat(page, answered.value.request, text="Another answer")
    assert status == 400
    assert "not open any more" in late["message"]

    lane(page, "Add an API").get_by_role("link").click()
    page.get_by_label("A message to the agent").fill("RUN echo more >> api")
    told = click(page, "Tell")
    assert files_of(place, shown_job(page, job_id))["api"] == b"draft\nsqlite\nmore\n"
    assert repeat(page, told)[1]["message"] == "This message was sent already."


def test_a_split_vote_is_rejected_and_then_approved(page, place):
    accept = {"reviewers": ["lenient", "strict"], "arbiter": "human"}
    job_id = place.fleet.submit(place.job(task("Add a style", "RUN echo tabs >> style"), accept=accept))
    expect(page.locator("#needs")).to_contain_text("Use spaces")
    inspect(page, "overview-vote")
    page.get_by_role("link", name="Review and decide").click()
    page.get_by_label("Your reason").fill("Name the width:\nRUN echo four >> style")
    page.get_by_role("link", name="Comment on line 1").click()
    expect(page.get_by_label("Your comment")).to_be_focused()
    page.get_by_role("link", name="Close").click()
    expect(page.get_by_label("Your comment")).to_have_count(0)
    rejected = click(page, "Reject")

    page.goto(f"/jobs/{job_id}")
    expect(lane(page, "Add a style").locator(".mark.is-sent-back")).to_have_count(1)
    page.locator("#needs").get_by_role("link", name="Add a style").click()
    expect(page.locator("#needs .added")).to_have_count(2)
    expect(page.locator("#needs")).to_contain_text("on version 2")
    assert repeat(page, rejected)[0] == 400  # it was about the first version
    inspect(page, "task-vote")
    click(page, "Approve")
    assert files_of(place, job_id)["style"] == b"tabs\nfour\n"
    expect(page.locator("#reviews details[open] summary")).to_contain_text("Version 2 approved")
    expect(page.locator("#reviews details:not([open])")).to_contain_text(
        re.compile(r"Version 1\s+rejected.*Name the width", re.DOTALL)
    )
    inspect(page, "task-reviewed")
    page.goto(f"/jobs/{job_id}")
    expect(lane(page, "Add a style").locator("rect.is-in-review")).to_have_count(2)
    expect(page.locator(".lane.helper")).to_have_count(0)
    page.get_by_role("link", name="6 reviews").click()
    expect(page.locator(".lane.helper")).to_have_count(6)
    inspect(page, "job-reviewed")


def test_conflicts_are_resolved_by_either_side_and_by_an_edit(world, page, place):
    def change(name, *paths):
        steps = (f"RUN sed -i '1s/.*/# {name}/' {' '.join(paths)}", f"HOLD {name}")
        return task(f"Sign as {name}", *steps, role="codex")

    losers = {"keep": "notes.txt", "take": "old.txt", "edit": "calc.py"}
    tasks = (change("first", *losers.values()), *(change(name, path) for name, path in losers.items()))
    by_hand = {"strategies": ["three_way", "human"], "on_move": "ignore", "check": "! grep BROKEN calc.py"}
    job_id = place.fleet.submit(place.job(*tasks, **by_hand))
    world.model.wait_until_held("first", *losers)
    world.model.released["first"].set()
    place.fleet.wait_job(job_id, lambda job: job.tally.changes == 1, "the first change lands")
    for name in losers:
        world.model.released[name].set()
    expect(page.get_by_role("link", name="Resolve")).to_have_count(3)
    inspect(page, "overview-conflicts")

    def open_conflict(name):
        page.goto(f"/jobs/{job_id}")
        page.locator("#needs li", has_text=f"Sign as {name}").get_by_role("link", name="Resolve").click()

    open_conflict("edit")
    expect(page.get_by_role("region", name="Ours")).to_contain_text(
        re.compile(r"Sign as first.*\+# first", re.DOTALL)
    )
    expect(page.get_by_role("region", name="Theirs")).to_contain_text(
        re.compile(r"Sign as edit.*\+# edit", re.DOTALL)
    )
    inspect(page, "conflict")
    click(page, "Land this result")
    expect(page.get_by_role("status")).to_contain_text("conflict marker")
    page.get_by_role("textbox").fill("def add(:\n")
    unparsed = click(page, "Land this result")
    expect(page.get_by_role("status")).to_contain_text("does not parse")
    assert "have changed since" in repeat(page, unparsed, version="an earlier one")[1]["message"]
    page.get_by_role("textbox").fill("# both BROKEN\n")
    click(page, "Land this result")
    expect(page.get_by_role("region", name="failed the check")).to_contain_text("# both BROKEN")
    expect(page.get_by_role("textbox")).to_have_value("# both BROKEN\n")
    page.get_by_role("textbox").fill("# both\n")
    landed = click(page, "Land this result")
    shown_job(page)
    assert repeat(page, landed)[0] == 404

    for name, button in (("keep", "Take ours"), ("take", "Take theirs")):
        open_conflict(name)
        click(page, button)
        shown_job(page)
    files = files_of(place, job_id)
    assert [files[path] for path in losers.values()] == [b"# first\n", b"# take\n", b"# both\n"]
    assert place.fleet.audit().clean


def test_a_short_link_leads_to_a_job_whose_checked_versions_are_marked(page, place):
    check = "! grep -q wrong notes.txt || { echo RUN sed -i s/wrong/right/ notes.txt; exit 1; }"
    job_id = place.fleet.submit(place.job(task("Mend", "RUN echo wrong >> notes.txt"), check=check))
    page.goto(short_result_url(job_id))
    expect(page.locator("#verdict")).to_have_text("Passes the check")
    page.get_by_role("navigation", name="Timeline and costs").get_by_role("link").click()
    expect(page.locator("#heading .badge")).to_have_text("succeeded")
    lane(page, "Mend").get_by_role("link").click()
    runs = page.locator("#checks summary")
    expect(runs.first).to_contain_text(re.compile(r"Version 1\.2\s+passed"))
    expect(runs.filter(has_text=re.compile(r"Version 1\.1\s+failed")).first).to_be_visible()
    inspect(page, "task-mended")


def test_the_diff_of_two_jobs_is_shown_whole_by_goal_and_with_more_context(page, place):
    files = {"numbers": b"".join(b"%d\n" % n for n in range(99)), ".gitattributes": b"api linguist-generated"}
    repository(place.directory / "repo", files)
    for goal in (task("Spell", "RUN sed -i s/50/fifty/ numbers"), task("Generate", "RUN echo made > api")):
        job = place.fleet.ended(place.fleet.submit(place.job(goal, workspace="two-jobs")))
    page.goto(f"/results/{job.job_id}")
    expect(page.locator("#verdict")).to_contain_text("No check")
    expect(page.locator(".diff .path")).to_have_text(["api", "numbers"])
    expect(page.locator(".added")).to_have_text(["51+fifty"])
    page.get_by_role("link", name="More context").click()
    expect(page.locator(".same")).to_have_count(40)
    page.get_by_role("link", name="Side by side").click()
    expect(page.locator(".split tr", has_text="fifty")).to_have_text("51-5051+fifty")
    inspect(page, "result-split")
    page.get_by_role("link", name="Diff of Generate").click()
    expect(page.locator(".diff .path")).to_have_text(["api"])
    page.get_by_role("link", name="Show 2 folded lines").click()
    expect(page.locator(".added")).to_have_text(["+made"])
    expect(page.get_by_role("button", name="Apply to main")).to_have_count(0)


def test_a_job_is_cancelled_and_retried(world, page, place):
    note = task("Add a note", "RUN echo two >> notes.txt", "HOLD note", role="claude-code")
    job_id = place.fleet.submit(place.job(note))
    world.model.wait_until_held("note")
    page.goto(f"/jobs/{job_id}")
    cancelled = click(page, "Cancel job")
    expect(page.locator("#heading .badge")).to_have_text("cancelled")
    repeat(page, cancelled)
    assert sum(isinstance(fact.payload, CancelRequested) for fact in place.fleet.facts(job_id)) == 1

    world.model.released["note"].set()
    retried = click(page, "Retry job")
    retry_id = shown_job(page, job_id)
    assert files_of(place, retry_id)["notes.txt"] == b"one\ntwo\n"
    assert repeat(page, retried)[1]["url"] == f"/jobs/{retry_id}"


def choose(scope, **fields):
    scope.get_by_text("Another agent, model or effort").click()
    for label, value in fields.items():
        field = scope.get_by_role("textbox" if label == "Model" else "combobox", name=label, exact=True)
        (field.fill if label == "Model" else field.select_option)(value)


def test_a_message_is_pending_until_its_agent_reads_it_and_a_follow_up_gets_another_agent(world, page, place):
    job_id = place.fleet.submit(
        place.job(task("Write a list", "RUN echo one >> list", "HOLD list", role="claude-code"))
    )
    world.model.wait_until_held("list")
    page.goto(f"/jobs/{job_id}")
    lane(page, "Write a list").get_by_role("link").click()
    page.get_by_label("A message to the agent").fill("RUN echo two >> list")
    click(page, "Tell")
    expect(page.locator("#entries .user .speaker")).to_have_text(["pending"])
    inspect(page, "task-pending")
    address = page.url
    for path, row in ((f"/results/{job_id}", "#goals"), (f"/jobs/{job_id}", ".lanes"), ("/", "#results")):
        page.goto(path)
        expect(page.locator(row)).to_contain_text("message pending")
    page.goto(address)
    world.model.released["list"].set()
    assert files_of(place, job_id)["list"] == b"one\ntwo\n"
    expect(page.locator("#entries .user")).to_have_count(1)
    expect(page.locator("#entries .user .speaker")).not_to_have_text("pending")

    page.get_by_label("A message to the agent").fill("RUN echo three > more")
    choose(page.locator("#reply"), Agent="codex", Effort="low")
    inspect(page, "task-other-agent")
    told = click(page, "Tell").response()
    assert told.ok, told.text()
    assert files_of(place, shown_job(page, job_id))["more"] == b"three\n"
    page.locator(".lane", has_text="Write a list").get_by_role("link").click()
    expect(page.locator("#heading")).to_contain_text(re.compile("codex.*gpt-5.4.*low"))


def test_a_task_is_stopped_and_continued_while_its_job_goes_on(world, page, place):
    tasks = (
        task(f"Write {name}", f"RUN echo {name} >> {name}", f"HOLD {name}", role="claude-code")
        for name in ("wild", "calm")
    )
    job_id = place.fleet.submit(place.job(*tasks, budget={"usd": 20}))
    world.model.wait_until_held("wild", "calm")
    page.goto(f"/jobs/{job_id}")
    lane(page, "Write wild").get_by_role("link").click()
    click(page, "Stop")
    expect(page.locator("#heading .badge")).to_have_text("stopped")
    expect(page.get_by_role("region", name="Draft")).to_contain_text("+wild")
    expect(page.locator("#history .badge").last).to_have_text("stopped")
    choose(page.locator("#heading"), Model="claude-haiku-4-5")
    inspect(page, "task-stopped")
    world.model.released["wild"].set()
    continued = click(page, "Retry")
    expect(page.locator("#heading .badge")).to_have_text("ready")
    expect(page.locator("#heading")).to_contain_text("claude-haiku-4-5")
    assert repeat(page, continued)[1]["message"] == "The task was continued already."
    world.model.released["calm"].set()
    assert files_of(place, job_id).keys() >= {"wild", "calm"}
    page.goto(f"/jobs/{job_id}")
    spent = place.fleet.job(job_id).ledger.spent.usd
    assert float(page.locator("#total").inner_text().partition("$")[2]) == pytest.approx(spent, abs=0.005)


def test_a_pilot_is_approved_beside_its_diff_and_the_count_falls(page, place):
    files = {
        f"{name}.py": "".join(f"{name}{n} = {n}  # TODO\n" for n in range(30)).encode() for name in "abcd"
    }
    repository(place.directory / "repo", files)
    pipeline = {"generate": ["fixer"], "review": [], "test": []}
    fields = {"goal": "Finish what is left", "until": "git grep -n TODO", "pilot": 1, "pipeline": pipeline}
    job_id = place.fleet.submit(place.job(**fields))
    page.locator(f"#pilot-{job_id}").get_by_role("link", name="Review and decide").click()
    expect(page.locator("#pilot .removed").first).to_contain_text("TODO")
    expect(page.locator("#pilot")).to_contain_text("At the pilot's pace")
    page.get_by_label("A rule for all agents").fill("Keep the **numbers**")
    repeat(page, click(page, "Add rule"))
    expect(page.locator(".rule strong")).to_have_text(["numbers"])
    inspect(page, "campaign-pilot")
    click(page, "Approve, and do the rest")
    left = b"".join(files_of(place, job_id, "partial").values()).count(b"TODO")
    expect(page.locator("#campaign .left")).to_have_text(f"{left} of 120")
    expect(page.locator("#resisted")).to_contain_text("d.py:1")
    inspect(page, "campaign-ended")
    page.get_by_role("link", name="Review the result").click()
    expect(page.locator("#diff-title")).to_contain_text("3 files changed")


def test_the_draft_of_a_failed_task_is_rescued(page, place):
    failing = task("Add a guide", "RUN echo sloppy >> guide")
    job = place.fleet.ended(
        place.fleet.submit(place.job(failing, accept={"reviewers": ["strict"]}, max_rounds=1))
    )
    expect(page.locator("#needs")).to_contain_text("The reviewers rejected the change")
    inspect(page, "overview-failed")
    page.locator("#needs").get_by_role("link", name="Add a guide").click()
    expect(page.get_by_role("region", name="Draft")).to_contain_text("+sloppy")
    inspect(page, "task-failed")
    rescued = click(page, "Rescue draft")
    expect(page.get_by_role("heading", level=1)).to_contain_text("rescued by")
    assert place.files(f"convoy/{job.spec.workspace}")["guide"] == b"sloppy\n"
    assert repeat(page, rescued)[1]["url"].endswith("/changes/1")
    page.goto("/")
    expect(page.locator("#needs")).not_to_contain_text("Add a guide")
    page.locator("#results").get_by_role("link", name="Add a guide").click()
    expect(page.locator("#heading .badge")).to_have_text("ready")
    expect(page.locator("#heading").get_by_role("button")).to_have_text(["Drop"])


def press(scope, role, name):
    """Reach a control with the Tab key, and press Enter."""
    control = scope.get_by_role(role, name=name)
    expect(control).to_be_visible()
    for _ in range(100):
        if control.evaluate("node => node === document.activeElement"):
            break
        control.page.keyboard.press("Tab")
    else:
        pytest.fail(f"Tab does not reach {name!r}")
    control.page.keyboard.press("Enter")


def write_comment(scope, link, text):
    page = scope.page
    press(scope, "link", link)
    expect(page.get_by_label("Your comment")).to_be_focused()
    page.keyboard.press("Control+a")
    page.keyboard.insert_text(text)
    page.keyboard.press("Control+Enter")
    expect(page.get_by_label("Your comment")).to_have_count(0)


def start_from_form(page, *goals):
    press(page, "link", "New goal")
    expect(page.get_by_label("Goals")).to_be_focused()
    write_goals(page, goals)
    for agent in ("claude-code", "script"):
        page.get_by_role("group", name="Agents").get_by_label(agent).press("Space")
    press(page, "button", "Start")
    page.wait_for_url("**/results/*")
    return page.url.rpartition("/")[2]


@pytest.fixture
def project(world):
    """The form's repository, on a branch that has no result yet."""
    git(world.project, "config", "user.name", "Ann")
    git(world.project, "config", "user.email", "ann@example.org")
    git(world.project, "switch", "-c", f"shop-{uuid.uuid4().hex[:6]}")
    yield world.project
    git(world.project, "switch", "main")


def test_two_jobs_are_reviewed_and_applied_by_keyboard(world, page, project):
    branch = git(project, "branch", "--show-current").strip()
    first = ("Fix the sum\nRUN sed -i 's/a - b/a + b/' calc.py", "Add a banner\nRUN echo sale > banner")
    world.fleet.ended(start_from_form(page, *first))
    world.fleet.ended(start_from_form(page, "Add a rate\nRUN echo 19 > rate"))
    expect(page.locator("#diff-title")).to_contain_text("3 files changed")
    goals = page.locator("#goals")
    calc, banner, rate = (page.locator(".diff", has_text=path) for path in ("calc.py", "banner", "rate"))
    answers = r"printf '## Answer\nComment 1: It was a typo.\n\nComment 2: I added a note.\n'"
    write_comment(calc, "Comment on removed line 5", f"Why was it wrong? {MARKUP}")
    write_comment(goals, "Comment on “Fix the sum”", f"Explain it\nRUN echo '# sums' >> calc.py; {answers}")
    write_comment(banner, "Comment on line 1", "Never mind")
    write_comment(rate, "Comment on line 1", "Too high")
    write_comment(rate, "Edit", "Too low\nRUN echo 21 > rate; printf '## Answer\\nComment 1: Raised.\\n'")
    press(banner, "button", "Delete")
    expect(page.locator(".thread")).to_have_count(3)
    page.reload()
    expect(page.locator(".thread .badge")).to_have_text(["pending"] * 3)
    assert page.locator("main img").count() == 0
    inspect(page, "result-pending")

    address = page.url
    with page.expect_request("**/comments/send") as sending:
        press(page, "button", "Send 3 comments")
    assert repeat(page, sending.value)[0] == 200
    for scope, answer in ((calc, "It was a typo."), (goals, "I added a note."), (rate, "Raised.")):
        expect(scope.locator(".comment-answer .prose")).to_have_text(answer)
    assert page.url == address
    expect(page.locator("#jobs a")).to_have_count(3)
    follow_up = world.fleet.ended(page.locator("#jobs a").first.get_attribute("href").rpartition("/")[2])
    told = [state.task for state in follow_up.tasks.values() if state.task.messages]
    assert [(len(one.messages), one.round) for one in told] == [(1, 1), (1, 1)]
    assert "About the removed line 5 of `calc.py`:\n\n    return a - b" in "".join(
        one.messages[0].text for one in told
    )
    expect(rate.locator(".thread .badge")).to_have_text("line changed")

    changed_lines = page.locator("#diff tr:is(.added, .removed) td:last-child")
    press(page, "link", "Since the last review")
    expect(changed_lines).to_have_text(["+# sums", "-19", "+21"])
    expect(page.locator("#result")).not_to_contain_text("conflicts")
    inspect(page, "result-answered")
    press(page, "link", "All changes")
    expect(banner).to_be_visible()
    press(goals.locator("li", has_text="Add a banner"), "button", "Drop")
    expect(page.locator("#diff-title")).to_contain_text("2 files changed")
    shown = changed_lines.all_text_contents()
    press(page, "button", f"Apply to {branch}")
    expect(page.locator("#result")).to_contain_text(f"Applied to {branch}")
    assert re.findall(r"^[-+](?![-+]).*", git(project, "diff", "main", branch), re.MULTILINE) == shown
    assert git(project, "diff", "--name-only", "main", branch).split() == ["calc.py", "rate"]
    assert not git(project, "status", "-s")

    goals.get_by_role("link", name="Fix the sum", exact=True).click()
    expect(page.locator("#entries .prompt")).to_have_count(2)
    expect(page.locator("#work .diff")).to_have_count(2)
    expect(page.locator("#entries .user strong")).to_have_text(["Comment 1", "Comment 2"])


def test_pasted_goals_and_a_check_of_several_lines_start_as_they_were_pasted(world, page, project):
    goals = ["Deploy this:\nkind: Service\n---\nkind: Pod", "Rename `add`\n```\nadd()\n```"]
    page.goto("/new")
    paste(page.get_by_label("Goals"), goals[0])
    page.get_by_role("button", name="Add a goal").click()
    paste(page.get_by_label("Goal 2"), goals[1])
    check = page.get_by_role("textbox", name="Check")
    check.clear()
    paste(check, "echo lint\necho test")
    paste(check, png())
    expect(page.get_by_role("status")).to_contain_text("“image.png” was not attached")
    page.keyboard.press("Escape")
    for agent in ("claude-code", "script"):
        page.get_by_role("group", name="Agents").get_by_label(agent).press("Space")
    click(page, "Start")
    page.wait_for_url("**/results/*")
    spec = world.fleet.ended(page.url.rpartition("/")[2]).spec
    assert ([goal.goal for goal in spec.tasks], spec.check) == (goals, "echo lint\necho test")


def test_an_answer_keeps_its_text_and_picture_when_another_person_answers_first(page, place):
    asking = task("Draw a logo", "SAY QUESTION: Which shape?")
    job_id = place.fleet.submit(place.job(asking, human={"wait_for_answers": True}))
    page.goto(f"/jobs/{job_id}")
    answer = page.get_by_label("Your answer")
    paste(answer, "RUN cp /codeconvoy/attachments/*/* logo.png\nSAY QUESTION: Which colour?")
    paste(answer, png())
    click(page, "Answer")
    expect(page.locator("#needs")).to_contain_text("Which colour?")

    paste(answer, "Like this")
    paste(answer, png())
    (task_id,) = (state.task.task_id for state in place.fleet.job(job_id).tasks.values() if state.question)
    place.fleet.convoy("answer", task_id, "SAY Done").good()
    kept = page.get_by_role("region", name="Not sent")
    expect(kept.get_by_label("Your answer")).to_be_focused()
    label = kept.locator("form").evaluate("form => getComputedStyle(form, '::before').content")
    assert "Draw a logo" in label
    assert files_of(place, job_id)["logo.png"].startswith(b"\x89PNG")
    click(kept, "Answer")
    expect(page.get_by_role("status")).to_contain_text("not open any more")
    expect(answer).to_have_value("Like this")
    expect(kept.locator(".attached canvas")).to_have_count(1)
    inspect(page, "job-kept-answer")
    with page.expect_event("dialog", lambda dialog: dialog.type == "beforeunload"):
        page.get_by_role("link", name="New goal").click()
    expect(page.get_by_label("Goals")).to_be_visible()


def test_comments_outlive_another_line_and_a_drop_and_are_sent_as_they_are_shown(page, place):
    goals = (task(f"Add {name}", f"RUN seq 2 > {name}") for name in ("apples", "pears", "plums"))
    job = place.fleet.ended(place.fleet.submit(place.job(*goals)))
    page.goto(f"/results/{job.job_id}")
    apples, pears, plums = (page.locator(".diff", has_text=name) for name in ("apples", "pears", "plums"))
    kept = page.get_by_role("region", name="Not sent")
    write_comment(apples, "Comment on line 1", "RUN echo old > apples")
    write_comment(plums, "Comment on line 1", "Too few")
    pears.get_by_role("link", name="Comment on line 1").click()
    pears.get_by_label("Your comment").fill("Never mind")
    pears.get_by_role("link", name="Comment on line 2").click()
    expect(kept.get_by_label("Your comment")).to_have_value("Never mind")
    kept.get_by_role("button", name="Discard").click()
    expect(kept).to_be_hidden()
    pears.get_by_label("Your comment").fill("RUN echo new > pears")

    row = page.locator("#goals li", has_text="Add plums")
    with page.expect_event("dialog", lambda dialog: "does not send what you have typed" in dialog.message):
        click(row, "Drop")
    expect(row.locator(".thread")).to_contain_text(re.compile("not sent while.*Too few", re.DOTALL))
    apples.get_by_role("link", name="Edit").click()
    apples.get_by_label("Your comment").fill("RUN echo new > apples")
    expect(kept).to_contain_text("pears:2")
    inspect(page, "result-kept-comment")
    page.get_by_role("button", name="Send 1 comment").click()
    expect(page.locator("#diff .added td:last-child")).to_have_text(["+new", "+new"])
    expect(kept).to_be_hidden()
    expect(row.locator(".thread")).to_contain_text("Too few")


@pytest.mark.parametrize("agent", ["claude-code", "codex"])
def test_each_review_reaches_its_agent_once_also_after_update_restore_and_put_first(page, place, agent):
    goals = (task(f"Add {name}", f"RUN echo 0 > {name}", role=agent) for name in ("apples", "pears"))
    spec = place.job(*goals, check="true", parallel=1)
    del spec["workspace"]  # only the goals of a workspace that the fleet has chosen can be reordered
    job = place.fleet.ended(place.fleet.submit(spec))
    repo = Path(spec["repository"])
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    page.goto(f"/results/{job.job_id}")
    row = page.locator("#goals .goals > li", has_text="Add pears")
    pears = page.locator(".diff", has=page.locator(".path", has_text="pears"))
    words = []

    def wait_for_jobs(count):
        expect(page.locator("#jobs a")).to_have_count(count)
        place.fleet.ended(page.locator("#jobs a").first.get_attribute("href").rpartition("/")[2])

    def review(word):
        jobs = page.locator("#jobs a").count()
        steps = f"Add {word}\nRUN echo {word} >> pears\nSAY ANSWER: Comment N: I have added {word}."
        write_comment(pears, "Comment on line 1", steps)
        click(page, "Send 1 comment")
        wait_for_jobs(jobs + 1)
        words.append(word)
        expect(pears.locator(".added td:last-child")).to_have_text([f"+{line}" for line in ("0", *words)])
        # The earlier comments are still there, each with its own answer.
        expect(pears.locator(".comment-answer")).to_have_text(
            [re.compile(rf"^\s*{agent}\s+I have added {one}\.\s*$") for one in words]
        )

    def start_job(scope, button):
        with page.expect_navigation():
            scope.get_by_role("button", name=button).click()
        place.fleet.ended(page.url.rpartition("/")[2])
        page.reload()

    review("first")
    review("second")
    commit(repo, {"apples": b"mine\n"}, "Add my apples")
    start_job(page, "Update")
    review("updated")
    click(row, "Drop")
    start_job(row, "Restore")
    review("restored")
    start_job(row, "Put first")
    review("reordered")
    click(page, "Apply to main")
    expect(page.locator("#result")).to_contain_text("Applied to main")
    assert (repo / "pears").read_text().split() == ["0", *words]


def test_a_program_gets_only_the_new_comment_of_a_second_review(page, place):
    job = place.fleet.ended(place.fleet.submit(place.job(task("Add pears", "RUN echo 0 > pears"))))
    page.goto(f"/results/{job.job_id}")
    for word in ("first", "second"):
        steps = f"Write {word}\nRUN echo \"$prompt\" | sed -n 's|^Write ||p' > pears"
        write_comment(page.locator("#diff"), "Comment on line 1", steps)
        click(page, "Send 1 comment")
        expect(page.locator("#diff .added td:last-child").last).to_have_text(f"+{word}")
    expect(page.locator("#diff .added td:last-child")).to_have_text(["+second"])


def test_a_plan_shows_a_programs_doubts_and_asks_before_it_leaves_a_typed_text_out(world, page, project):
    # Only the plan of a person at the board or at a terminal waits. That of `convoy submit` starts at once.
    page.get_by_role("link", name="New goal").click()
    page.get_by_label("Goals").fill("Fees")
    for agent in ("claude-code", "splitter"):
        page.get_by_role("group", name="Agents").get_by_label(agent).press("Space")
    page.locator("details:has([name=plan]) > summary").click()
    page.get_by_label("The first agent splits the goal").check()
    click(page, "Start")
    page.wait_for_url("**/results/*")
    needs, kept = page.locator("#needs"), page.get_by_role("region", name="Not sent")

    def type_both_and_click(button, left_out):
        expect(needs).to_contain_text("I assume a flat fee")
        expect(needs.get_by_role("heading", name="Plan: Fees")).to_be_visible()
        needs.get_by_text("Edit the plan").click()
        editor = needs.get_by_label("The plan", exact=True)
        editor.fill(editor.input_value() + "- goal: Log the fee\n")
        needs.get_by_label("Your answer").fill("In cents")
        with page.expect_event("dialog", lambda dialog: f"does not send {left_out}" in dialog.message):
            assert click(needs, button).response().ok

    type_both_and_click("Answer", left_out="your edits")
    expect(kept.locator("textarea")).to_have_value(re.compile("Log the fee"))
    kept.get_by_role("button", name="Discard").click()
    type_both_and_click("Start the plan", left_out="your answer")
    expect(kept.locator("textarea")).to_have_value("In cents")
    kept.get_by_role("button", name="Discard").click()
    steps = world.fleet.ended(page.url.rpartition("/")[2]).planned.tasks
    assert [(step.goal, step.role) for step in steps] == [
        ("Add a fee", "splitter"),
        ("Log the fee", "splitter"),
    ]


def test_an_edited_conflict_is_merged_with_what_lands_meanwhile(world, page, place):
    repository(place.directory / "repo", {"list": b"".join(b"%d\n" % n for n in range(1, 31))})
    lines = {"one": 1, "other": 1, "near": 15, "far": 30}
    tasks = (
        task(f"Write {name}", f"RUN sed -i '{line}s/.*/{name}/' list", f"HOLD {name}", role="codex")
        for name, line in lines.items()
    )
    job_id = place.fleet.submit(place.job(*tasks, strategies=["three_way", "human"], on_move="ignore"))
    world.model.wait_until_held(*lines)
    world.model.released["one"].set()
    place.fleet.wait_job(job_id, lambda job: job.tally.changes == 1, "the first change lands")
    world.model.released["other"].set()
    page.goto(f"/jobs/{job_id}")
    page.get_by_role("link", name="Resolve").click()
    editor = page.locator("#editor").get_by_role("textbox")

    def edit_while_landing(name, replaced):
        editor.fill(re.sub(replaced, "both", editor.input_value(), flags=re.DOTALL))
        world.model.released[name].set()
        expect(page.get_by_role("region", name="Ours")).to_contain_text(f"+{name}")
        click(page, "Land this result")

    edit_while_landing("near", "<<<.*>>>[^\n]*|15")
    expect(page.get_by_role("status")).to_contain_text("changed lines that you have edited")
    page.get_by_role("link", name="Start again").click()
    expect(page.locator("#kept textarea")).to_have_value(re.compile("14\nboth"))
    inspect(page, "conflict-again")
    page.get_by_role("button", name="Discard").click()
    edit_while_landing("far", "<<<.*>>>[^\n]*")
    assert re.findall(b"[a-z]+", files_of(place, job_id)["list"]) == [b"both", b"near", b"far"]


def test_titles_tables_and_a_blocked_agents_words_are_readable_at_both_widths(page, place):
    title = "Make the checkout page of the shop show the delivery date for"
    words = "| The file has a function that rounds each price before the tax is added " * 3
    table = rf"| file | a | b | c |\n|-|-|-|-|\n| `shop/a.py` {words}|"
    report = rf"## Summary\n{table}\n\n## Caveats\n- `total()` is slow.\n"
    blocked = r"## Blocked\n### What I need\n- The **password** of `db`\n"
    goals = (
        task(f"{title} letters", f"RUN echo a > letters; printf '{report}'"),
        task(f"{title} parcels", "RUN echo a > parcels"),
        task("Deploy", f"RUN printf '{blocked}'"),
    )
    spec = place.job(*goals)
    job = place.fleet.ended(place.fleet.submit(spec))
    commit(Path(spec["repository"]), {"parcels": b"mine\n"})
    (stuck,) = (state.task for state in job.tasks.values() if state.blocker)
    for path in ("/", f"/jobs/{job.job_id}", task_url(stuck), f"/results/{job.job_id}"):
        page.goto(path)
        shown = page.locator("main > :not(#details), #history").all_inner_texts()
        assert not re.search(r"##|\*\*|`", "".join(shown))
    expect(page.locator("#read-first code").filter(has_text="total()")).to_be_visible()
    page.locator(".goal-report > summary").first.click()
    inspect(page, "result-readable")
    for size in (PHONE, DESKTOP):
        page.set_viewport_size(size)
        assert page.locator(".prose td").evaluate_all(SPLIT_WORDS) == []
        titles = page.locator(".goal-head h3")
        cut = "one => one.scrollWidth > one.clientWidth || one.scrollHeight > one.clientHeight"
        assert titles.evaluate_all(f"all => all.map({cut})") == [False] * 3
        assert page.locator(".goal-head .muted").first.bounding_box()["width"] > 250
        goals = page.locator("#goals").bounding_box()["y"]
        assert goals < page.locator("#preview").bounding_box()["y"]
        assert (page.locator("#read-first").bounding_box()["y"] < goals) == (size is PHONE)


def test_ten_goals_leave_room_for_the_files_on_a_laptop_and_a_caveat_leads_to_its_goal(page, place):
    caveats = ["The goal left a detail open. " * 9, "A second one."]
    report = f"echo '{json.dumps({'outcome': 'done', 'caveats': caveats})}'"
    goals = [task(f"Goal {number} " * 9, f"RUN echo a > {number}; {report}") for number in range(10)]
    job = place.fleet.ended(place.fleet.submit(place.job(*goals)))
    page.set_viewport_size({"width": 1366, "height": 768})
    page.goto(f"/results/{job.job_id}")
    page.locator(".goal-cost").evaluate_all("cells => cells.forEach(cell => cell.textContent = '$10.25')")
    expect(page.get_by_label("Changed files").get_by_role("link").first).to_be_in_viewport(ratio=1)
    expect(page.locator("#read-first a:visible")).to_have_count(5)
    page.locator("#read-first a").nth(1).click()
    expect(page.locator("#goals li:has([open])")).to_contain_text("Goal 1")
    expect(page.locator("#diff-title")).to_contain_text("1 file changed")
    inspect(page, "result-read-first")

    page.goto(f"/results/{job.job_id}")
    page.set_viewport_size(PHONE)
    files = page.get_by_label("Changed files")
    assert files.evaluate("list => list.scrollHeight > list.clientHeight")
    expect(files).to_have_css("background-image", re.compile("gradient"))  # the sign that it scrolls
    page.set_viewport_size(DESKTOP)


def test_pictures_go_from_the_agent_to_the_page_and_from_a_comment_to_the_agent(page, place):
    shoot = "chromium --headless --screenshot=/tmp/cart.png 'data:text/html,<h1>Cart'"
    goal = task("Mend the cart", f"RUN echo a > cart; {shoot}; printf '![the cart](/tmp/%s.png)' cart")
    job = place.fleet.ended(place.fleet.submit(place.job(goal)))
    page.goto(f"/results/{job.job_id}")
    page.locator(".goal-report > summary").click()
    expect(page.get_by_alt_text("cart")).not_to_have_js_property("naturalWidth", 0)
    picture = page.locator("#heading").screenshot(caret="initial")
    press(page, "link", "Comment on “Mend the cart”")
    copy = "cp /codeconvoy/attachments/*/* /tmp/new.png; wc -c < /tmp/new.png > size"
    page.get_by_label("Your comment").fill(f"Like this\nRUN {copy}; printf '![new](/tmp/%s.png)' new")
    page.get_by_label("Your comment").evaluate(PASTE, ["image.png", list(picture)])
    click(page, "Add comment")
    expect(page.locator(".thread img")).not_to_have_js_property("naturalWidth", 0)
    click(page, "Send 1 comment")
    expect(page.locator(".diff", has_text="size")).to_contain_text(str(len(picture)))
    expect(page.get_by_alt_text("new").first).to_be_visible()
    expect(page.get_by_alt_text("cart")).to_have_count(1)
    inspect(page, "result-pictures")


def test_a_result_is_read_commented_on_applied_and_undone(world, page, place):
    reply = r"SAY Fixed **`add`**, see [the docs](https://example.org/a). ![chart](https://example.org/c.png)"
    fix = task("Fix the sum", "RUN sed -i 's/a - b/a + b/' calc.py", reply)
    logo = task(
        "Add a logo",
        r"RUN printf '\0\1' > logo.png; printf '\0' > logo.bin; seq 900 > sizes.txt; git rm -q old.txt",
    )
    broken = task("Break the notes", "RUN echo BROKEN >> notes.txt")
    check = "! grep BROKEN notes.txt"
    goals = (goal | {"role": "claude-code"} for goal in (fix, logo, broken))
    spec = place.job(*goals, check=check, max_rounds=1)
    calls_before = len(world.model.calls)
    job = place.fleet.ended(place.fleet.submit(spec))
    repo = Path(spec["repository"])
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    page.goto(f"/jobs/{job.job_id}")
    costs = [float(text[1:]) for text in page.locator(".cost").all_inner_texts() if text]
    assert len(costs) == 3
    assert sum(costs) == pytest.approx(CALL_USD * (len(world.model.calls) - calls_before))
    page.get_by_role("link", name="Review the result").click()
    expect(page.locator("#diff-title")).to_contain_text("5 files changed")
    expect(page.locator("#diff mark")).to_have_text(["-", "+"])
    expect(page.locator("#diff")).to_contain_text(re.compile("not text.*901 folded lines", re.DOTALL))
    assert page.request.get(page.locator("#diff img").get_attribute("src")).status == 404, "it is no picture"
    page.get_by_role("link", name="Comment on line 5").click()
    expect(page.locator(".comment-form")).to_contain_text("To claude-code: Fix the sum")
    page.get_by_label("Your comment").fill("RUN echo '# sums' >> calc.py")
    inspect(page, "job-result")
    click(page, "Add comment")
    click(page, "Send 1 comment")
    expect(page.locator(".comment-answer")).to_contain_text("without an answer")
    expect(page.locator("#jobs a")).to_have_count(2)
    page.locator("#jobs a").first.click()
    follow_up = place.fleet.ended(shown_job(page, job.job_id))
    (told,) = (one.task for one in follow_up.tasks.values() if one.task.messages)
    assert str(told.messages[-1].comments[0]).startswith("About line 5 of `calc.py`:\n\n    return a + b")
    expect(page.locator("#family a")).to_have_count(2)

    page.goto(f"/jobs/{job.job_id}")
    lane(page, "Fix the sum").get_by_role("link").click()
    expect(page.locator("#entries .agent strong code")).to_have_text("add")
    assert page.locator("main img").count() == 0
    inspect(page, "task-markdown")

    shared = printed_link(place.fleet.begin("board", "--allowed-host", "convoy.example"))
    page.goto(shared)
    page.goto(urljoin(shared, f"/results/{job.job_id}"))
    expect(page.locator("#result .command").first).to_have_text(f"convoy apply {follow_up.job_id[:8]}")
    refused = page.request.post(
        f"{page.url}/apply", form={"branch": "main"}, headers={"Origin": shared.partition("/?")[0]}
    )
    assert refused.status == 400
    assert "The board is shared" in refused.text()

    page.goto(f"/results/{job.job_id}")
    expect(page.locator("#diff")).to_contain_text(re.compile("# sums.*logo.png", re.DOTALL))
    expect(page.get_by_role("button", name="Open pull request")).to_have_count(0)  # it has no remote
    (repo / "calc.py").write_text("mine\n")
    assert click(page, "Apply to main").response().status == 400
    assert (repo / "calc.py").read_text() == "mine\n"
    git(repo, "checkout", "calc.py")
    expect(page.locator("form[aria-busy]")).to_have_count(0)  # a busy form ignores clicks
    applied = click(page, "Apply to main")
    expect(page.locator("#result")).to_contain_text("Applied to main")
    assert (repo / "calc.py").read_text().endswith("# sums\n")
    assert not git(repo, "status", "-s")
    assert "not on the branch" in repeat(page, applied, branch="other")[1]["message"]

    page.goto(f"/jobs/{follow_up.job_id}")
    click(page, "Drop this job")
    expect(page.locator("#heading .badge")).to_have_text("dropped")
    assert place.files(job.published.branch)["calc.py"] == FILES["calc.py"].replace(b"a - b", b"a + b")
    inspect(page, "job-undone")
    page.get_by_role("link", name="Review the result").click()
    click(page, "Take out of main")
    expect(page.locator("#result")).to_contain_text("Applied to main")
    assert (repo / "calc.py").read_bytes() == place.files(job.published.branch)["calc.py"]
    page.goto("/")
    expect(page.locator(f"#job-{job.job_id} + .successor")).to_contain_text(
        re.compile(r"dropped\s+Follow-up")
    )
    inspect(page, "overview-family")


def test_a_deployed_board_takes_goals_with_a_picture_and_lists_the_blocked_agent(
    world, page, place, tmp_path
):
    shop = repository(
        tmp_path / "shop", FILES | {"convoy.toml": b'agent = "script"\ncheck = "true"\nbudget = 5\n'}
    )
    board = place.fleet.begin("board", CONVOY_ALLOW_REPOSITORIES=f"{tmp_path}/*")
    page.goto(printed_link(board))
    page.get_by_role("link", name="New goal").click()
    page.get_by_label("Goals").fill("Make it look like ~/Desktop/Screen Shot 1.png")
    expect(page.get_by_text("Typing a path does not attach")).to_be_visible()
    page.get_by_label("Goals").fill("Deploy it\nRUN printf '## Blocked\\nI lack the password.\\n'")
    expect(page.get_by_text("Typing a path does not attach")).to_be_hidden()
    page.get_by_role("button", name="Add a goal").click()
    page.keyboard.insert_text("""Use this logo\nRUN cp $(echo "$prompt" | grep -om1 '/[^ `]*logo[.]png') .""")
    picture = page.locator(".brand").screenshot(caret="initial")
    for name in ("wrong.png", "logo.png"):
        page.get_by_label("Goal 2").evaluate(PASTE, [name, list(picture)])
    page.get_by_label("Remove wrong.png").click()
    expect(page.locator(".attached canvas")).to_have_count(1)
    page.get_by_label("Repository").fill(str(world.project))
    click(page, "Start")
    expect(page.get_by_role("status")).to_contain_text("does not allow")
    page.get_by_label("Repository").fill(str(shop))
    page.keyboard.press("Escape")
    inspect(page, "new-job-deployed")
    started = click(page, "Start").response()
    assert started.ok, started.text()
    page.wait_for_url("**/results/*")
    job = place.fleet.ended(page.url.rpartition("/")[2])
    assert [len(goal.attachments) for goal in job.spec.tasks] == [0, 1]
    assert tree_of(shop, job.published.branch)["logo.png"][1] == picture
    preview = page.request.get(page.get_by_alt_text("logo.png after the change").get_attribute("src"))
    assert (preview.headers["content-type"], preview.body()) == ("image/png", picture)

    page.goto("/")
    board.kill()
    blocked = page.locator("#needs li", has_text="I lack the password")
    expect(blocked.locator(".need-head")).to_contain_text(re.compile(r"blocked.*shop", re.DOTALL))
    expect(page.locator(f"#job-{job.job_id}")).to_contain_text("shop")
    blocked.get_by_role("button", name="Drop").click()
    expect(blocked).to_have_count(0)


def test_the_pilot_of_a_group_is_read_and_approved(world, page, tmp_path):
    targets = [str(repository(tmp_path / name, FILES)) for name in ("api", "web")]
    options = ("--name", "notices", "--agent", "script", "--check", "true", "--pilot", "1")
    world.fleet.convoy("run", "--each", *targets, *options, "Add a notice\nRUN echo Ours > NOTICE").good()
    page.locator("#needs li", has_text="Group notices").get_by_role("link", name="Review and decide").click()
    expect(page.locator("#goal")).to_contain_text("Add a notice")
    expect(page.locator("#diff")).to_contain_text("Ours")
    inspect(page, "group-pilot")
    approval = click(page, "Approve, and do the rest")
    expect(page.get_by_label("Targets").locator(".badge")).to_have_text(["ready", "ready"])
    assert repeat(page, approval)[1]["message"] == "The pilot is approved already."
    page.goto("/")
    expect(page.locator("#needs")).not_to_contain_text("notices")


def test_a_read_only_board_shows_a_job_and_has_no_forms(world, browser, place):
    job_id = place.fleet.submit(
        place.job(task("Ask", "SAY QUESTION: Now?"), human={"wait_for_answers": True})
    )
    link = printed_link(place.fleet.begin("board", "--read-only", CONVOY_BOARD_TOKEN="a token & more"))
    assert "token" not in link
    with opened(browser, link.rstrip("/")) as page:
        inspect(page, "sign-in")
        page.get_by_label("Token").fill("a token & more")
        page.keyboard.press("Enter")
        expect(page.locator("#needs")).to_contain_text("Now?")
        (state,) = (
            one for one in place.fleet.job(job_id).tasks.values() if isinstance(one.task.work, EditWork)
        )
        for path in ("/", "/new", f"/jobs/{job_id}", f"/jobs/{job_id}/tasks/{state.task.task_id}"):
            assert page.goto(path).ok
            assert page.locator("form").count() == 0
        assert page.goto("/jobs/unknown").status == 404
        inspect(page, "not-found")
    place.fleet.convoy("cancel", job_id).good()
