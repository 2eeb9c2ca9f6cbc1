"""Whole jobs of the real Claude Code and Codex with a scripted model, on a fleet in this process."""

import json
import re
from dataclasses import replace
from functools import partial
from threading import Event

import pytest

from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.tasks.drafts import read_draft
from codeconvoy.orchestrator.views.tasks.timeline import Timeline
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.workers.coding.wording import first_message
from codeconvoy.workers.coding.wording.first_message import OTHER_GOALS, RULES
from codeconvoy.workers.llm.proxy import agent_calls
from tests.support.agents.agent_roles import COSTLY, KEYS, REAL_ROLES, SED_ROLE, real_roles, sed
from tests.support.models.agent_model import Held, call_shell, editor, perform, prompts_in, results
from tests.support.models.llm_server import Asked, Fault, ModelServer, status
from tests.support.models.llm_shapes import Said
from tests.support.processes.agent_jobs import FILES, KEY, Place, activity, authors, state_of
from tests.support.processes.fleets import CORE, until
from tests.support.samples.git_repos import git, repository
from tests.support.samples.pictures import png
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = pytest.mark.agents


@pytest.fixture(scope="module")
def shared(redis_server, tmp_path_factory):
    directory = tmp_path_factory.mktemp("fleet")
    with ModelServer(model=editor, key=KEY) as server:
        roles = SED_ROLE + real_roles(server.url)
        with HostedFleet(redis_server, directory, roles=roles, environment=KEYS) as fleet:
            fleet.share(*CORE, "sed", *REAL_ROLES)
            yield fleet, server


@pytest.fixture
def place(shared, tmp_path):
    fleet, server = shared
    server.model = editor
    server.asked = []
    return Place(fleet, server, tmp_path)


def test_real_agents_continue_their_conversations_with_a_new_budget(place):
    fleet = place.fleet
    server = place.server
    server.model = lambda asked: replace(editor(asked), usage=COSTLY)
    tasks = [
        {"role": role, "goal": "\n".join(f"RUN echo {step} >> {role}.txt" for step in range(5))}
        for role in REAL_ROLES
    ]
    first = fleet.run_job(place.job(*tasks, budget={"usd": 2.5}))
    calls = len(server.asked)
    assert (first["status"], first["spent"]["calls"]) == ("budget_exhausted", calls), first
    assert first["spent"]["usd"] == pytest.approx(calls * 0.45, abs=1e-4)
    assert 0 < calls * 0.45 <= 2.5
    second = fleet.convoy("retry", first["job_id"], "--budget", "20", "-o", "json").good().json()
    tree = place.files(second["branch"])
    assert [tree[f"{role}.txt"] for role in REAL_ROLES] == [b"0\n1\n2\n3\n4\n"] * 2
    assert len(server.asked) == 2 * 6, "no step is paid for twice"


@pytest.mark.parametrize("role", REAL_ROLES)
def test_real_agents_show_attached_pictures_to_their_model(place, role):
    """With the goal, with a message to the running agent, and with a follow-up."""

    def pictures():
        return re.findall(r"(?:base64,|'data': ')([\w+/]{100,})", str(place.server.asked[-1].body))

    fleet = place.fleet
    (first := place.directory / "first.png").write_bytes(png(2880, 1000))  # larger than a record
    (second := place.directory / "second.png").write_bytes(png(2400, 600))
    (third := place.directory / "Screen shot.png").write_bytes(png())
    task = sed("touch a; until ls /codeconvoy/attachments/*/second.png; do sleep 1; done", role=role)
    (job := place.directory / "job.yaml").write_text(json.dumps(place.job(task)))
    held = Held(lambda asked: results(asked) == 1)
    place.server.model = held
    job_id = fleet.convoy("run", str(job), "--attach", str(first), "--detach").good().out.strip()
    (author,) = authors(fleet.wait_job(job_id, lambda job: job.units, "the task is planned"))
    task_id = author.task.task_id
    until(lambda: activity(fleet, task_id).files, "the agent works")
    assert len(pictures()) == 1
    fleet.convoy("tell", task_id, f"Also see {second}").good()
    held.release.set()
    ended = fleet.convoy("watch", job_id, "-o", "json").good().json()
    assert len(pictures()) == 2
    assert role == "codex" or max(map(len, pictures())) <= 5 * 2**20, "Anthropic refuses a larger one"
    assert place.files(ended["branch"]).keys() == {*FILES, "a"}
    fleet.convoy("tell", task_id, f"Now it is {third}.\nRUN touch b").good()
    assert len(pictures()) == 3, "none is sent twice"


def test_a_shared_worker_refuses_the_web_before_any_call(place):
    job = place.job({"role": "codex", "goal": "RUN touch a"})
    ended = place.fleet.convoy("run", place.fleet.job_file(job), "--internet", "-o", "json").json()
    assert ended["status"] == "failed"
    assert "the worker of role codex does not allow it" in ended["reason"]
    by_file = place.fleet.convoy("run", place.fleet.job_file({**job, "internet": True}))
    assert "a job file can't give agents web access" in by_file.err
    assert not place.server.asked


def test_a_shared_worker_promises_its_agent_no_memory(place):
    place.run({"role": "claude-code", "goal": "RUN touch a"})
    assert "/memory/" not in json.dumps(place.server.asked[-1].body)


def test_real_agents_continue_their_conversations_after_a_cancel(place):
    fleet = place.fleet
    steps = "RUN echo once >> {0}.txt\nRUN test -e go || (touch {0}.busy; sleep 600)"
    held = Held(lambda asked: results(asked) == 2)  # Codex waits only 30 s for a command, and would finish
    place.server.model = held
    job_id = fleet.submit(place.job(*({"role": role, "goal": steps.format(role)} for role in REAL_ROLES)))
    job = fleet.wait_job(job_id, lambda job: job.units, "the tasks are planned")
    authors = [unit.authors[0] for unit in job.units.values()]
    until(lambda: all(len(activity(fleet, one).files) == 2 for one in authors), "all are in their last step")
    fleet.convoy("cancel", job_id).good()
    place.run(sed("touch go"))
    held.release.set()
    tree = place.files(fleet.convoy("retry", job_id, "-o", "json").good().json()["branch"])
    assert [tree[f"{role}.txt"] for role in REAL_ROLES] == [b"once\n"] * 2


def test_real_agents_get_another_chance_until_their_work_is_good(place: Place) -> None:
    """A rate limit, an edit that is denied, a refusal, and nothing to do."""
    fleet = place.fleet
    server = place.server
    limits = [status(429, {"retry-after": "1"})]

    def model(asked: Asked) -> Said | Fault:
        told = str(asked.messages)
        if limits and "denied" in told:
            return limits.pop()
        return editor(asked)

    server.model = model
    edits = 'In /etc/hostname replace "a" with "b"', 'In /checkout/notes.txt replace "one" with "two"'
    goals = {
        "denied": "\n".join(edits),
        "refused": "REFUSE",
        "idle": "SAY NOTHING TO DO: it is as it should be.",
    }
    tasks = [{"role": "claude-code", "goal": f"{name}\n{goal}"} for name, goal in goals.items()]
    tasks += [{"role": "codex", "goal": f"codex {name}\n{goals[name]}"} for name in ("refused", "idle")]
    wanted = place.job(*tasks, max_rounds=1)
    job = fleet.ended(fleet.submit(wanted))
    found = {state.task.goal.partition("\n")[0]: (state.status, state.reason) for state in job.tasks.values()}
    for name in ("denied", "idle", "codex idle"):
        assert found[name][0] is TaskStatus.DONE, found
    for name, reason in {
        "refused": "can't help with this",
        "codex refused": "it changed nothing",  # Codex passes no refusal on
    }.items():
        assert found[name][0] is TaskStatus.FAILED, found
        assert reason in found[name][1], found
    told = "\n".join(str(one.messages) for one in server.asked)
    assert "do not allow you" not in told, "an edit that fails costs no turn if the work is done"
    assert not limits, "one request was refused by the server's rate"


def test_real_agents_go_on_after_a_usage_limit_without_losing_a_round(place: Place) -> None:
    fleet = place.fleet
    refused = list[Asked]()
    is_raised = Event()

    def model(asked: Asked) -> Said | Fault:
        if results(asked) == 1 and not is_raised.is_set():
            refused.append(asked)
            return status(429, type="usage_limit_reached", resets_in_seconds=5 * 3_600)
        return editor(asked)

    def waiting_agents() -> float:
        samples = (sample for metric in fleet.registry.collect() for sample in metric.samples)
        agents = (sample for sample in samples if sample.name == "convoy_agents")
        return sum(sample.value for sample in agents if sample.labels["state"] == "stuck")

    place.server.model = model
    tasks = [
        {"role": role, "goal": f"RUN echo 1 >> {role}.txt\nRUN echo 2 >> {role}.txt"} for role in REAL_ROLES
    ]
    job_id = fleet.submit(place.job(*tasks, max_rounds=1))
    until(lambda: waiting_agents() == len(refused) == 2, fleet.logs)
    job = until(lambda: (found := fleet.job(job_id)) and found.pauses.total_ms and found, "the job is paused")
    assert "usage limit reached, next call at" in job.pauses.reported.reason
    assert len(refused) == 2
    is_raised.set()
    assert fleet.convoy("retry", job_id, "-o", "json").json()["status"] == "succeeded", fleet.logs()
    files = place.files(f"convoy/{place.directory.name}")
    assert [files[f"{role}.txt"] for role in REAL_ROLES] == [b"1\n2\n"] * 2


GREET = b"def greet(name, title=None):\n    return name\n"
CONFIRM = "have both changed `greet` in greet.py"


def overtake(place: Place, **fields: object) -> tuple[str, Held]:
    """Let Claude Code add a parameter, and land another one just before it ends. Hold its confirmation."""
    repository(place.directory / "repo", FILES | {"greet.py": GREET})
    add = "sed -i 's/):$/, {}=False):/' greet.py".format
    ending = Held(results)
    confirming = Held(lambda asked: True)

    def model(asked: Asked) -> Said:
        if CONFIRM not in prompts_in(asked):
            return ending(asked)
        confirming(asked)
        return perform(asked, f"{prompts_in(asked)}\nRUN head -1 greet.py > read.txt\nSAY It fits.")

    place.server.model = model
    task = {"role": "claude-code", "goal": f"RUN {add('loud')}\nSAY COMMIT: Greet loudly"}
    job_id = place.fleet.submit(place.job(task, check="true", **fields))
    until(lambda: bool(ending.held), "it has edited the function")
    place.run(sed(add("formal")), check="true")
    ending.release.set()
    until(lambda: bool(confirming.held), "it is asked to confirm the merge")
    return job_id, confirming


def test_the_later_author_confirms_a_merge_of_its_function_without_losing_a_round(place: Place) -> None:
    job_id, confirming = overtake(place, max_rounds=1)
    confirming.release.set()
    job = place.fleet.ended(job_id)
    assert job.status == "succeeded", job.reason
    tree = place.files(job.published.branch)
    assert tree["read.txt"] == b"def greet(name, title=None, formal=False, loud=False):\n"
    assert tree["greet.py"].startswith(tree["read.txt"])
    assert prompts_in(place.server.asked[-1]).count(CONFIRM) == 1
    assert (
        git(place.directory / "repo", "log", "-1", "--format=%s", job.published.branch).strip()
        == "Greet loudly"
    )
    assert not re.search(r"(?m)^altered ", place.fleet.convoy("watch", job_id).good().out)


@pytest.mark.parametrize("role", REAL_ROLES)
def test_a_real_agent_keeps_its_files_until_it_asks(place: Place, role: str) -> None:
    """Claude Code is offered the command. Codex is not interrupted for that, but it can run it too."""
    has_landed = Event()
    steps = [
        "sed -i 's/^one$/mine/' notes.txt",
        "cp notes.txt before.txt; /codeconvoy/convoy-sync > output.txt",
        "sed -i '/^[<=>]/d' notes.txt",
    ]

    def model(asked: Asked) -> Said:
        is_offered = "run `/codeconvoy/convoy-sync`" in str(asked.body)
        if results(asked) == 0:
            return call_shell(asked, steps.pop(0))
        has_landed.wait(WAIT_SECONDS)
        if role == "claude-code" and not is_offered:
            return call_shell(asked, "sleep 1")
        return call_shell(asked, steps.pop(0)) if steps else Said("Done.")

    place.server.model = model
    job_id = place.fleet.submit(place.job({"role": role, "goal": "Change the note"}))
    until(lambda: any(map(results, place.server.asked)), "it has edited")
    place.run(sed("sed -i 's/^one$/theirs/' notes.txt"))
    has_landed.set()
    job = place.fleet.ended(job_id)
    assert job.status == "succeeded", job.reason
    tree = place.files(job.published.branch)
    assert (tree["before.txt"], tree["notes.txt"]) == (b"mine\n", b"mine\ntheirs\n")
    assert b"Resolve the merge conflicts in notes.txt" in tree["output.txt"]
    assert [state.task.round for state in authors(job)] == [1]
    assert str(place.server.asked[-1].body).count("Work of others") == (role == "claude-code")


@pytest.mark.parametrize("role", REAL_ROLES)
def test_a_resumed_agent_gets_the_rules_that_have_changed_once(place: Place, role: str, monkeypatch) -> None:
    job = place.fleet.ended(place.fleet.submit(place.job({"role": role, "goal": "RUN touch a"})))
    (author,) = authors(job)
    monkeypatch.setattr(first_message, "RULES", (*RULES, 'Sign with “ü”, and "quote" it.'))
    for name in "bc":
        place.fleet.convoy("tell", author.task.task_id, f"More.\nRUN touch {name}").good()
    told = prompts_in(place.server.asked[-1])
    assert told.count("standing instructions are new") == 1
    assert "differ:\n* Sign with “ü”" in told
    assert RULES[0] not in told


def test_real_agents_get_the_rules_apart_from_their_goals_also_when_resumed(place: Place) -> None:
    command = b"Arguments: <$ARGUMENTS>\nRUN touch broken\n"
    repository(place.directory / "repo", FILES | {".claude/commands/break.md": command})

    def model(asked: Asked) -> Said:
        return perform(
            asked, "RUN touch broken\n" + "RUN mv broken mended" * ("BROKEN!" in prompts_in(asked))
        )

    place.server.model = model
    tasks = {"role": "claude-code", "goal": "/break it"}, {"role": "codex", "goal": "Break it too"}
    place.run(*tasks, check="! test -e broken || ! echo BROKEN'!'")
    last = {asked.api: asked for asked in place.server.asked if "BROKEN!" in prompts_in(asked)}
    claude = last["messages"]
    codex = last["responses"]
    developer = str([item for item in codex.body["input"] if item.get("role") == "developer"])
    assert "With your changes this check fails" in prompts_in(claude)
    assert RULES[-1] in claude.system
    assert RULES[-1] in developer
    assert RULES[-1] not in prompts_in(claude) + prompts_in(codex)
    assert "Arguments: <it>" in prompts_in(claude)
    assert "check takes " in claude.system
    assert "* Break it too" in claude.system
    assert "check takes " in prompts_in(codex)
    assert f"{OTHER_GOALS}\\n* Break it" in str(codex.body)


def test_a_real_agent_is_stopped_at_its_limit_of_cost_and_another_takes_over_a_failed_task(
    place: Place,
) -> None:
    fleet = place.fleet
    server = place.server
    server.model = lambda asked: replace(editor(asked), usage=COSTLY)
    steps = {"role": "claude-code", "goal": "\n".join(f"RUN echo {step} >> steps" for step in range(3))}
    failing = sed("echo begun >> draft; test $(wc -l < draft) = 2")
    job = fleet.job_file(place.job(steps, failing, max_rounds=1))
    first = fleet.convoy("run", job, "--task-budget", "1", "--escalate", "codex", "-o", "json").json()
    assert first["status"] == "partial"
    assert "stopped after $1.35, since a task may cost $1.00" in first["reason"]
    assert any("The agent sed has failed" in prompts_in(asked) for asked in server.asked)
    assert "has not finished" in fleet.convoy("diff", first["job_id"]).good().err
    task_id = state_of(fleet.ended(first["job_id"]), "steps")[0]
    second = fleet.convoy("retry", task_id[:8], "-o", "json").good().json()
    assert place.files(second["branch"]) == FILES | {"steps": b"0\n1\n2\n", "draft": b"begun\nbegun\n"}
    assert second["spent"]["calls"] == 1, "no step is paid for twice"
    assert "has not finished" not in fleet.convoy("diff", first["job_id"]).good().err
    assert fleet.convoy("cancel", task_id).status == 1


def test_a_stopped_agent_keeps_its_cost_without_a_budget(place: Place) -> None:
    fleet = place.fleet
    place.server.model = lambda asked: replace(editor(asked), usage=COSTLY)
    job_id = fleet.submit(place.job({"role": "claude-code", "goal": "RUN echo 1 > a; tail -f a"}))
    task_id = state_of(fleet.wait_job(job_id, lambda job: bool(job.units), "it has tasks"), "tail")[0]
    until(lambda: activity(fleet, task_id).cost_usd, "the agent has made a call")
    fleet.convoy("cancel", task_id).good()
    fleet.wait_job(job_id, lambda job: job.ledger.spent.usd > 0, "the agent has stopped")
    timeline = Timeline(job_id)
    for fact in fleet.facts(job_id):
        timeline.add(fact)
    assert timeline.job.tasks[task_id].cost.usd == pytest.approx(JobView(timeline.job, timeline=timeline).usd)
    assert timeline.job.tasks[task_id].cost.usd > 0.44


def test_claude_code_works_through_a_campaign_within_its_budget(place: Place) -> None:
    def fixer(asked: Asked) -> Said:
        paths = dict.fromkeys(re.findall(r"^- (\w+\.py):\d+:", prompts_in(asked), re.MULTILINE))
        return perform(
            asked,
            "\n".join(f'In /checkout/{path} replace "import requests" with "import httpx"' for path in paths),
        )

    place.server.model = fixer
    repository(place.directory / "repo", {f"m{n}.py": b"import requests\n" for n in range(7)})
    fields = {"goal": "Use httpx", "until": "git grep -n 'import requests'", "budget": {"usd": 20}}
    ended = place.fleet.run_job(place.job(**fields) | {"pipeline": {"generate": ["claude-code"]}})
    assert (ended["status"], ended["commits"]) == ("succeeded", 2), (ended, place.fleet.logs())
    assert set(place.files(ended["branch"]).values()) == {b"import httpx\n"}
    assert ended["campaign"]["usd_per_problem"] == pytest.approx(ended["spent"]["usd"] / 7) != 0


NOTICE = "You have repeated the same"


def test_a_loop_is_stopped_after_a_notice_with_its_draft_and_in_one_round(place):
    fleet = place.fleet
    cycle = "RUN date; git status --short\nRUN cat notes.txt\n"
    place.server.model = lambda asked: perform(asked, "RUN echo kept > kept.txt\n" + cycle * 100)
    job = fleet.ended(fleet.submit(place.job(*({"role": role, "goal": role} for role in REAL_ROLES))))
    for state in authors(job):
        assert (state.status, state.task.round) == (TaskStatus.FAILED, 1)
        assert "stopped in a loop" in state.reason
        assert "same 2 tool calls" in state.reason
        draft, _ = fleet.ask(partial(read_draft, state=state))
        assert [edit.path for edit in draft.edits] == ["kept.txt"]
    told = {asked.api for asked in place.server.asked if NOTICE in str(asked.body)}
    assert told == {"messages", "responses"}


def test_an_agent_that_polls_a_build_and_then_heeds_the_notice_of_a_loop_finishes(place):
    polls = "RUN sleep 0.3; cat notes.txt\n" * 15
    notices = {}

    def model(asked):
        if notice := re.search(f"{NOTICE}.{{0,250}}", str(asked.body)):
            notices[asked.api] = notice[0]
            return Said("Done.")
        return perform(asked, f"{polls}RUN echo > {asked.api}\n" + "RUN cat old.txt\n" * 200)

    place.server.model = model
    tree = place.run(*({"role": role, "goal": "Look"} for role in REAL_ROLES), max_rounds=1)
    assert tree.keys() - FILES.keys() == notices.keys() == {"messages", "responses"}
    for notice in notices.values():
        assert "cat old.txt" in notice
        assert "notes.txt" not in notice


@pytest.mark.parametrize("role", REAL_ROLES)
def test_a_further_turn_and_its_expired_cache_are_priced(place, monkeypatch, role):
    def answer(asked):
        said = call_shell(asked, "date > fixed.txt") if len(place.server.asked) == 3 else editor(asked)
        return replace(said, usage=(20_000, 0, 0), written=20_000)

    # Every call finds its cache expired, but only one of them has waited for the fleet.
    monkeypatch.setattr(agent_calls, "cache_seconds", lambda model, body: 0.001)
    place.server.model = answer
    check = "test ! -e now.txt || test -e fixed.txt"
    ended = place.fleet.run_job(place.job({"role": role, "goal": "RUN date > now.txt"}, check=check))
    spent = ended["spent"]
    assert spent["turns_usd"] == pytest.approx({"first": 0.15, "check": 0.15})
    assert spent["expired_caches_usd"] == pytest.approx(0.015)
    assert spent["further_turns_usd"] == pytest.approx(0.135)


def test_diff_shows_the_edits_of_a_running_agent_long_before_a_checkpoint_is_due(place):
    fleet = place.fleet
    held = Held(lambda asked: results(asked) == 1)
    place.server.model = held
    job_id = fleet.submit(place.job({"role": "claude-code", "goal": "RUN echo fresh > now.txt\nRUN true\n"}))
    (state,) = authors(fleet.wait_job(job_id, lambda job: job.units, "it has a task"))
    until(lambda: held.held, "the agent has done a step")
    diff = fleet.convoy("diff", state.task.task_id[:6], "-o", "json").good().json()
    held.release.set()
    assert [("+fresh" in draft["diff"], draft["is_current"]) for draft in diff["drafts"]] == [(True, True)]
    fleet.ended(job_id)
    diff = fleet.convoy("diff", state.task.task_id[:6], "-o", "json").good().json()
    assert (diff["files"], diff["drafts"]) == (["now.txt"], [])


def test_a_member_of_a_set_removes_its_own_lines_without_a_question(place: Place) -> None:
    goals = ("Write a\nRUN echo done > a", "Write b\nRUN printf 'kept\\na line too many\\n' > b")
    tasks = [{"role": "claude-code", "goal": goal, "together": "both"} for goal in goals]
    check = "! grep -qs many b || { echo; echo 'RUN echo kept > b'; false; }"
    job = place.fleet.ended(place.fleet.submit(place.job(*tasks, check=check)))
    assert place.files(job.published.branch)["b"] == b"kept\n"
    assert job.tally.turns == {"first": 2, "check": 2}
