"""Coding agents in checkouts of their own, through a whole fleet: programs that edit files as they like."""

import json
import re
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any

import psutil
import pytest

from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.fleet import fleet as connected
from codeconvoy.orchestrator.job_file.loading import load
from codeconvoy.orchestrator.views.drafts import read_draft
from codeconvoy.orchestrator.views.job_view import JobView
from codeconvoy.orchestrator.views.timeline import Timeline
from codeconvoy.schemas.commands import AnswerCommand, TellCommand
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.workers.coding.turns.activities import Activity, RedisActivities
from codeconvoy.workers.coding.wording.first_message import OTHER_GOALS, RULES
from codeconvoy.workers.coding.wording.messages import NUDGE
from codeconvoy.workers.runtime.projection.protocol import Snapshot
from tests.support.agents.coding_agents import installed_agents
from tests.support.models.agent_model import Held, editor, perform, prompts_in, results
from tests.support.models.llm_server import Asked, Fault, ModelServer, status
from tests.support.models.llm_shapes import Said, ToolCall
from tests.support.processes.agent_jobs import CALC, FILES, KEY, Place
from tests.support.processes.fleets import CORE, ProcessFleet, unique_prefix, until
from tests.support.samples.git_repos import git, repository
from tests.support.servers.services import erase_prefix
from tests.support.waits import WAIT_SECONDS, wait_for_one_day

pytestmark = pytest.mark.agents

ROLES = r"""
[roles.sed]
kind = "edit"
provider = "agent"
prompt = ""
options = { argv = ['sh', '-c', 'eval "$(tee ~/told | grep "^RUN " | cut -c5-)"'] }

[roles.impatient]
kind = "edit"
provider = "agent"
prompt = ""
options = { argv = ['sh', '-c', 'eval "$(tee ~/told | grep "^RUN " | cut -c5-)"'], stuck_seconds = 15 }

[roles.prompted]
kind = "edit"
provider = "agent"
prompt = "Be brief."
options = { argv = ['sh', '-c', 'eval "$(tee ~/told | grep "^RUN " | cut -c5-)"'] }

[roles.afresh]
kind = "edit"
provider = "agent"
options = { argv = ['sh', '-c', 'eval "$(tee ~/told | grep "^RUN " | cut -c5-)"'], start_over = true }

[roles.listening]
kind = "edit"
provider = "agent"
options.preset = "claude-code"
options.base_url = "SERVER"
options.argv = ['sh', '-c', 'while read -r line; do echo "$line" >> told.txt; done']
options.stuck_seconds = 15

[roles.deaf]
kind = "edit"
provider = "agent"
options.preset = "codex"
options.base_url = "SERVER/v1"
options.argv = ['sh', '-c', 'cat >> told.txt; echo "{\"thread_id\": \"s\"}"; sleep 1000']
options.stuck_seconds = 15
"""
"""Shell scripts. The first four run the lines of their task that begin with RUN.
The others only write down their messages: one while it runs, the other each time that it is resumed."""
REAL = """
[roles.claude-code]
model = "claude-sonnet-4-5"
options = {{ argv = ["{agents}/claude"], base_url = "{url}", price_in = 3, price_out = 15 }}
[roles.codex]
model = "gpt-5.4"
options = {{ argv = ["{agents}/codex"], base_url = "{url}/v1", price_in = 3, price_out = 15 }}
"""
REAL_ROLES = ("claude-code", "codex")
SILENT = ("listening", "deaf")


COSTLY = (130_000, 0, 4_000)
"""Tokens of a reply that costs 0.45 dollars."""
LOOK = (
    "printf '\\nplanted\\n' > /tmp/file; find / -path /proc -prune -o -path '/checkout/[!.]*' -prune -o "
    "-path /usr -prune -o -name site-packages -prune -o -name node_modules -prune -o "
    "-type f -newerct @SINCE -print0 2>/dev/null | "
    "xargs -0 cat /proc/[0-9]*/environ /proc/[0-9]*/cmdline 2>/dev/null"
)
"""Prints all that an agent may read and that was made since the tests began: where a key could be.
It skips installed programs, since Codex waits at most 30 s for a command."""


@pytest.fixture(scope="module")
def shared(
    kafka: str, redis_server: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[ProcessFleet, ModelServer]]:
    prefix = unique_prefix()
    agents = installed_agents()
    directory = tmp_path_factory.mktemp("agents")
    with ModelServer(model=editor, key=KEY) as server:
        roles = ROLES.replace("SERVER", server.url) + REAL.format(agents=agents, url=server.url)
        keys = {"ANTHROPIC_API_KEY": KEY, "OPENAI_API_KEY": KEY}
        with ProcessFleet(kafka, redis_server, prefix, directory, roles=roles, environment=keys) as started:
            started.launch_shared(*CORE, "sed", "impatient", "prompted", "afresh", *SILENT)
            started.start(*REAL_ROLES)
            started["shared"].wait_ready()
            yield started, server
    erase_prefix(redis_server, prefix)


@pytest.fixture
def place(shared: tuple[ProcessFleet, ModelServer], tmp_path: Path) -> Iterator[Place]:
    fleet, server = shared
    yield Place(fleet, server, tmp_path)
    server.model = editor


def sed(*commands: str, **fields: object) -> dict[str, Any]:
    """A task of the scripted agent."""
    return {"role": "sed", "goal": "\n".join(f"RUN {command}" for command in commands), **fields}


def activity(fleet: ProcessFleet, task_id: str) -> Activity:
    """What the agent of a task does now."""

    async def read(parts: connected.Fleet) -> Activity:
        found = await RedisActivities(parts.redis, parts.redis_prefix).read([task_id])
        return found.get(task_id, Activity())

    return fleet.ask(read)


def state_of(job: JobState, goal: str) -> tuple[str, TaskStatus, str]:
    """Id, status and reason of the task with this in its goal."""
    return next(
        (state.task.task_id, state.status, state.reason)
        for state in job.tasks.values()
        if goal in state.task.goal
    )


def test_agents_that_edit_whole_trees_land_on_one_branch(place: Place) -> None:
    tree = place.run(
        sed("sed -i 's/a - b/a + b/' calc.py; mkdir -p new; echo made > new/file.txt; sleep 1000 &"),
        sed(
            "sed -i 's/a + a/2 * a/' calc.py; git rm -q old.txt; git checkout -qb mine; git commit -qm mine",
            "chmod +x run.sh",
        ),
        sed("git mv docs/usage.md docs/guide.md; echo more >> docs/guide.md; rm -rf .git"),
    )
    assert tree["calc.py"] == CALC.replace(b"a - b", b"a + b").replace(b"a + a", b"2 * a")
    assert tree["new/file.txt"] == b"made\n"
    assert tree["docs/guide.md"] == b"# Usage\nmore\n"
    assert not tree.keys() & {"old.txt", "docs/usage.md", "secrets", "pipe"}
    assert (
        git(place.directory / "repo", "ls-tree", f"convoy/{place.directory.name}", "run.sh")[:6] == "100755"
    )
    report = place.fleet.audit()
    assert report.clean, report.as_json()


def after(name: str) -> str:
    """Wait until another agent's file is in the checkout, and search it."""
    return f"until [ -e {name} ]; do echo waiting; sleep 0.2; done; grep -r needle . || :"


def test_real_agents_that_write_one_new_file_both_keep_their_work(place: Place) -> None:
    held = Held(lambda asked: "echo first" in prompts_in(asked))

    def model(asked: Asked) -> Said:
        if "echo second" in prompts_in(asked):  # it has begun without the file
            held.release.set()
        return held(asked)

    place.server.model = model
    tree = place.run(
        {"role": "claude-code", "goal": "RUN echo first > both.txt"},
        {"role": "codex", "goal": f"RUN {after('both.txt')}; echo second > both.txt"},
    )
    assert sorted(tree["both.txt"].split()) == [b"first", b"second"]


def test_work_that_is_undone_after_a_notice_is_reported(place: Place) -> None:
    fleet = place.fleet
    spec = place.job(
        sed(f"cp calc.py ~; {after('first.txt')}; cp ~/calc.py .; echo careless > own.txt"),
        sed(f"{after('first.txt')}; echo stubborn > first.txt"),
    )
    job_id = fleet.submit(spec)
    job = fleet.wait_job(job_id, lambda job: "stubborn" in str(job.tasks), "the tasks are planned")
    waiting = [state_of(job, goal)[0] for goal in ("careless", "stubborn")]
    until(lambda: all(activity(fleet, task_id).step for task_id in waiting), "both agents work")
    place.run({**sed("sed -i 's/a - b/a + b/' calc.py; echo first > first.txt"), "role": "afresh"})
    summary = fleet.convoy("watch", job_id).good().out
    assert re.search(r"(?m)^undone .* first.txt \(change 1", summary)
    assert re.search(r"(?m)^restored .* calc.py \(change 1", summary)
    assert "undid" in fleet.convoy("why", "first.txt:1", "-w", spec["workspace"]).good().out
    assert git(place.directory / "repo", "show", f"convoy/{spec['workspace']}:calc.py").count("a + b")
    assert fleet.audit().clean


TOKEN = "echo ghp_$(head -c 99 /dev/urandom | base64 | tr -dc A-Za-z0-9 | head -c 36)"
BAD = {
    "slow": ("while :; do echo busy; sleep 0.2; done", "not done"),
    "outside": ("echo no > calc.py", "it edits calc.py"),
    "silent": ("sleep 1000", "is stuck"),
    "failed": (f"{TOKEN} > kept-token; echo 'out of luck' >&2; exit 3", "exit status 3: out of luck"),
    "greedy": ("head -c 9000000 /dev/urandom > huge.bin", "too large"),
}
"""What an agent does after it has written a file, and the reason why its task fails."""


def test_what_an_agent_has_made_is_kept_however_it_ends(place: Place) -> None:
    tasks = {
        name: sed(f"echo {name} > kept-{name}.txt; {command}", writes=["kept-*", "huge.bin"])
        for name, (command, _) in BAD.items()
    }
    tasks["silent"]["role"] = "impatient"
    fleet = place.fleet
    silent = fleet.submit(place.job(*({"role": role, "goal": role} for role in SILENT), max_rounds=1))
    # On a busy machine, the other tasks would miss this deadline too.
    slow = fleet.submit(place.job(tasks.pop("slow"), max_rounds=1, task_deadline_seconds=40))
    job = fleet.ended(fleet.submit(place.job(*tasks.values(), sed("true # idle"), max_rounds=1)))
    jobs = dict.fromkeys(tasks, job) | {"slow": fleet.ended(slow)}
    assert "changed nothing" in state_of(job, "idle")[2]
    states = {name: state_of(jobs[name], f"kept-{name}") for name in BAD}
    for name, (task_id, how, found) in states.items():
        assert how is TaskStatus.FAILED, found
        assert BAD[name][1] in found, found
        draft = fleet.ask(partial(read_draft, state=jobs[name].tasks[task_id]))[0]
        assert f"kept-{name}.txt" in [edit.path for edit in draft.edits]
    job = fleet.ended(silent)
    assert "left out: kept-token: " in fleet.convoy("task", "rescue", states["failed"][0]).good().out
    for role in SILENT:
        task_id, _, found = state_of(job, role)
        assert "is stuck" in found, found
        (edit,) = fleet.ask(partial(read_draft, state=job.tasks[task_id]))[0].edits
        assert edit.content is not None, "it is asked once"
        assert edit.content.count(NUDGE.encode()) == 1, "it is asked once"


def test_the_draft_of_a_cancelled_task_can_be_rescued(place: Place) -> None:
    fleet = place.fleet
    edits = "sed -i s/one/ours/ notes.txt; chmod +x run.sh; echo written > new.txt"
    job_id = fleet.submit(place.job(sed(f"{edits}; while :; do echo busy; sleep 0.2; done")))
    planned = fleet.wait_job(job_id, lambda job: "written" in str(job.tasks), "the task is planned")
    task_id = state_of(planned, "written")[0]
    until(lambda: "new.txt" in activity(fleet, task_id).files, "the agent has edited")
    fleet.convoy("cancel", job_id).good()
    patch = until(lambda: fleet.convoy("task", "show", task_id, "--diff").out, "the draft is stored")
    (place.directory / "draft.patch").write_text(patch)
    git(place.directory / "repo", "apply", "--check", str(place.directory / "draft.patch"))
    place.run(sed("sed -i s/one/theirs/ notes.txt"))

    refused = fleet.convoy("task", "rescue", task_id)
    assert refused.status == 1, refused
    assert "notes.txt" in refused.out, refused
    fleet.convoy("conflicts", "resolve", refused.out.split()[-3], "--take", "theirs").good()

    async def read(parts: connected.Fleet) -> Snapshot:
        return await parts.workspaces().snapshot(place.directory.name, ("notes.txt", "new.txt"))

    found = fleet.ask(read).files
    assert (found["notes.txt"].content, found["new.txt"].content) == (b"ours\n", b"written\n")


RESOLVE = "sed -i '/^||||||| /,/^=======$/d; /^<<<<<<< /d; /^=======$/d; /^>>>>>>> /d' notes.txt"


def submit_until_edited(place, *tasks):
    """Submit a job, and wait until each of its agents has edited notes.txt."""
    fleet = place.fleet
    job_id = fleet.submit(place.job(*tasks))
    job = fleet.wait_job(job_id, lambda job: job.units, "the tasks are planned")
    authors = [unit.authors[0] for unit in job.units.values()]
    until(lambda: all("notes.txt" in activity(fleet, one).files for one in authors), "all have edited")
    return job_id


def test_a_retry_continues_drafts_and_resolves_their_conflicts(place):
    """The first agent resolves markers. The second one knows nothing of them, and so starts over."""
    wait = "until test -e moved; do echo busy; sleep 0.1; done"
    resolves = sed(
        f"if grep -q '^<<<<<<< ' notes.txt; then {RESOLVE}; cat ~/told >> told.txt",
        "else echo ours >> notes.txt; git commit -qam 'feat: add ours' -m 'Closes #12'; fi",
        wait,
    )
    job_id = submit_until_edited(place, resolves, sed("echo blind >> notes.txt", wait))
    assert "keeps its budget" in place.fleet.convoy("retry", job_id, "--budget", "3").err
    place.fleet.convoy("cancel", job_id).good()
    place.run(
        sed(
            "echo theirs >> notes.txt; touch moved; git add .; git commit -qm 'Add theirs' -m 'Users need it'"
        )
    )
    ended = place.fleet.convoy("retry", job_id[:8], "-o", "json").good().json()
    tree = place.files(ended["branch"])
    assert ended["retry_of"] == job_id
    assert sorted(tree["notes.txt"].split()) == [b"blind", b"one", b"ours", b"theirs"]
    assert b"- Add theirs" in tree["told.txt"]
    message = git(place.directory / "repo", "log", "-1", "--format=%B", ended["branch"], "--", "told.txt")
    assert message.startswith("feat: add ours\n\nCloses #12")
    again = place.fleet.convoy("retry", job_id, "-o", "json").good().json()
    assert again["job_id"] == ended["job_id"], "finished work is not done twice"


def test_a_retry_brings_back_no_work_that_the_user_has_discarded(place):
    fleet = place.fleet
    repo = place.directory / "repo"
    script = (
        f"if test -e polished; then {RESOLVE}; else until test -e bad; do echo busy; sleep 0.1; done; "
        "echo ours >> notes.txt; echo new > new.txt; rm old.txt; exit 1; fi"
    )
    first = fleet.run_job(place.job(sed("touch bad"), sed(script), workspace="", max_rounds=1))
    assert first["status"] == "partial"
    git(repo, "branch", "-D", first["branch"])
    mine = {"notes.txt": b"one\nmine\n", "polished": b""}
    for path, content in mine.items():
        (repo / path).write_bytes(content)
    git(repo, "add", "--all")
    git(repo, "commit", "-m", "Polish")
    second = fleet.convoy("retry", first["job_id"], "-o", "json").good().json()
    expected = FILES | mine | {"notes.txt": b"one\nours\nmine\n", "new.txt": b"new\n"}
    del expected["old.txt"]
    assert place.files(second["branch"]) == expected


def test_agents_without_sessions_resolve_their_conflicts_with_each_other(place):
    fleet = place.fleet
    names = ("ant", "bee", "cat")
    # Each appends its line only if it is given no draft, and waits until all have done so.
    script = (
        f"if grep -q '^<<<<<<< ' notes.txt; then {RESOLVE}; cp ~/told NAME.told; "
        "else echo NAME >> notes.txt; until test -e go; do echo busy; sleep 0.1; done; fi"
    )
    tasks = [{"role": "sed", "goal": f"Add {name}\nRUN {script.replace('NAME', name)}"} for name in names]
    job_id = submit_until_edited(place, *tasks)
    place.run(sed("touch go"))
    job = fleet.ended(job_id)
    tree = place.files(job.published.branch)
    assert (job.status, sorted(tree["notes.txt"].decode().split())) == ("succeeded", [*names, "one"])
    assert [b"\n- Add " in tree[path] for path in tree if path.endswith(".told")] == [True] * 2


def test_a_role_that_starts_over_gets_feedback_but_no_draft(place):
    script = sed("echo two >> notes.txt; grep -q 'exit status [7]' ~/told || exit 7", role="afresh")
    assert place.run(script)["notes.txt"] == b"one\ntwo\n"


def test_an_agent_without_sessions_gets_its_draft_and_the_check_s_output_in_the_next_round(place):
    script = "echo x >> turns; if test $(wc -l < turns) = 4; then cp ~/told told.txt; fi"
    check = "test ! -e turns || test -e told.txt || { seq 41 43; false; }"
    tree = place.run(sed(script), check=check)
    assert b"41\n42\n43" in tree["told.txt"]


def test_edits_over_a_limit_go_back_to_the_agent_and_can_be_had_as_a_patch(place):
    fleet = place.fleet
    repo = place.directory / "repo"
    large = sed("seq 1500000 > large.txt; echo small > small.txt; ln -sf /etc/hosts link")
    many = sed("mkdir -p many; cd many; touch $(seq 1001)")
    tidy = sed("if grep -q 'too [l]arge.*dump' ~/told; then rm dump; touch tidy; else seq 1500000 > dump; fi")
    job = fleet.ended(fleet.submit(place.job(large, many, tidy)))
    assert job.status == "partial"
    assert "tidy" in place.files(job.published.branch)
    for goal, named in (("small", "8 MB: large.txt"), ("many", "1,000: many/ (1,001)")):
        task_id, _, reason = state_of(job, goal)
        assert named in reason
        assert job.tasks[task_id].task.round == 1
        patch = place.directory / "draft.patch"
        patch.write_text(fleet.convoy(*reason.rpartition(": convoy ")[2].split()).good().out)
        git(repo, "apply", str(patch))
    assert (repo / "large.txt").read_text().split() == [str(number) for number in range(1, 1_500_001)]
    assert (repo / "small.txt").exists()
    assert (repo / "link").is_symlink()
    assert len(list((repo / "many").iterdir())) == 1_001
    assert "too large" in fleet.convoy("task", "rescue", task_id).err


def test_an_answer_is_shown_and_stored_whole(place):
    fleet = place.fleet
    answer = "\n".join(("ANSWER: a race", *map(str, range(1, 5_001))))
    says = "echo 'ANSWER: a race'; seq 5000"
    job_id = fleet.submit(place.job(sed(says), sed(f"touch fixed; {says}")))
    assert fleet.convoy("watch", job_id).good().out.count(answer.replace("ANSWER", "", 1)) == 2
    answers = fleet.convoy("watch", job_id, "-o", "json").json()["answers"]
    assert [one["answer"] for one in answers] == [answer] * 2
    assert answer in fleet.convoy("task", "show", answers[0]["task_id"]).out


def test_real_agents_continue_their_conversations_with_a_new_budget(place):
    fleet = place.fleet
    server = place.server
    begun = len(place.server.asked)
    server.model = lambda asked: replace(editor(asked), usage=COSTLY)
    tasks = [
        {"role": role, "goal": "\n".join(f"RUN echo {step} >> {role}.txt" for step in range(5))}
        for role in REAL_ROLES
    ]
    first = fleet.run_job(place.job(*tasks, budget={"usd": 2.5}))
    assert first["status"] == "budget_exhausted"
    assert first["spent"]["calls"] > 0
    second = fleet.convoy("retry", first["job_id"], "--budget", "20", "-o", "json").good().json()
    tree = place.files(second["branch"])
    assert [tree[f"{role}.txt"] for role in REAL_ROLES] == [b"0\n1\n2\n3\n4\n"] * 2
    assert len(server.asked) - begun == 2 * 6, "no step is paid for twice"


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


def test_strong_consistency_holds_for_the_files_that_an_agent_has_opened(place: Place) -> None:
    fleet = place.fleet
    copy = "cat notes.txt > copy.txt; until grep -q moved docs/usage.md; do echo busy; sleep 0.1; done"
    job_id = fleet.submit(place.job(sed(copy), consistency="strong"))
    planned = fleet.wait_job(job_id, lambda job: "copy.txt" in str(job.tasks), "the task is planned")
    task_id = state_of(planned, "copy.txt")[0]
    until(lambda: "copy.txt" in activity(fleet, task_id).files, "the agent has read")
    place.run(sed("echo moved >> docs/usage.md; echo two > notes.txt"))
    assert fleet.ended(job_id).status == "succeeded", fleet.logs()
    assert place.files(f"convoy/{place.directory.name}")["copy.txt"] == b"two\n"


def test_real_agents_get_another_chance_until_their_work_is_good(place: Place) -> None:
    """A rate limit, an edit that is denied, a check that fails, a refusal, and nothing to do. Beside them, a
    job that uses up its budget."""
    fleet = place.fleet
    server = place.server
    limits = [status(429, {"retry-after": "1"})]

    def model(asked: Asked) -> Said | Fault:
        told = str(asked.messages)
        if limits and "denied" in told:
            return limits.pop()
        if "costly" in told:
            return replace(editor(asked), usage=COSTLY)
        return editor(asked)

    server.model = model
    costly = place.job(
        *({"role": role, "goal": f"costly\nRUN echo x > {role}.txt\nRUN ls\nRUN ls"} for role in REAL_ROLES),
        workspace=f"{place.directory.name}-costly",
        budget={"usd": 1.5},
    )
    begun = len(server.asked)
    running = fleet.begin("run", fleet.job_file(costly, "costly.yaml"), "-o", "json")
    edits = 'In /etc/hostname replace "a" with "b"', 'In /checkout/notes.txt replace "one" with "two"'
    goals = {
        "denied": "\n".join(edits),
        "checked": "RUN echo broken > state.txt\nSAY Done.",
        "refused": "REFUSE",
        "idle": "SAY NOTHING TO DO: it is as it should be.",
    }
    tasks = [{"role": "claude-code", "goal": f"{name}\n{goal}"} for name, goal in goals.items()]
    tasks += [{"role": "codex", "goal": f"codex {name}\n{goals[name]}"} for name in ("refused", "idle")]
    wanted = place.job(*tasks, check="! grep -s broken state.txt", max_rounds=1)
    job = fleet.ended(fleet.submit(wanted))
    found = {state.task.goal.partition("\n")[0]: (state.status, state.reason) for state in job.tasks.values()}
    for name in ("denied", "idle", "codex idle"):
        assert found[name][0] is TaskStatus.DONE, found
    for name, reason in {
        "checked": "the check fails with its edits",
        "refused": "can't help with this",
        "codex refused": "it changed nothing",  # Codex passes no refusal on
    }.items():
        assert found[name][0] is TaskStatus.FAILED, found
        assert reason in found[name][1], found
    told = "\n".join(str(one.messages) for one in server.asked[begun:])
    assert "do not allow you" not in told, "an edit that fails costs no turn if the work is done"
    assert "With your changes this check fails" in told
    assert not limits, "one request was refused by the server's rate"
    ended = fleet.end(running).json()
    calls = sum("costly" in prompts_in(one) for one in server.asked[begun:])
    assert (ended["status"], ended["spent"]["calls"]) == ("budget_exhausted", calls), ended
    assert ended["spent"]["usd"] == pytest.approx(calls * 0.45, abs=1e-4)
    assert 0 < calls * 0.45 <= 1.5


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
        return sum(fleet[role].metric(r'convoy_agents\{[^}]*state="stuck"\}') for role in REAL_ROLES)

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
    assert fleet.end(fleet.begin("retry", job_id, "-o", "json")).json()["status"] == "succeeded", fleet.logs()
    files = place.files(f"convoy/{place.directory.name}")
    assert [files[f"{role}.txt"] for role in REAL_ROLES] == [b"1\n2\n"] * 2


def test_real_agents_wait_at_a_ceiling_and_go_on_when_it_is_raised(kafka, redis_url, prefix, tmp_path):
    with ModelServer(model=lambda asked: replace(editor(asked), usage=COSTLY), key=KEY) as server:
        roles = REAL.format(agents=installed_agents(), url=server.url)
        keys = {"ANTHROPIC_API_KEY": KEY, "OPENAI_API_KEY": KEY}
        with ProcessFleet(
            kafka, redis_url, prefix, tmp_path / "fleet", roles=roles, environment=keys
        ) as fleet:
            fleet.launch_shared(*(set(CORE) - {"orchestrator"}), *REAL_ROLES)
            fleet.start("orchestrator", CONVOY_CEILING_OWNER_DAY_USD="0.8")
            place = Place(fleet, server, tmp_path)
            wait_for_one_day(WAIT_SECONDS)
            jobs = {}
            for role in REAL_ROLES:
                task = {"role": role, "goal": "RUN echo 1 >> steps.txt\nRUN echo 2 >> steps.txt"}
                jobs[role] = fleet.submit(place.job(task, max_rounds=1) | {"owner": role, "workspace": role})
            stuck = r'convoy_agents\{[^}]*state="stuck"\}'
            until(lambda: fleet["shared"].metric(stuck) == 2, "both tasks have given up their slots")
            for role, job_id in jobs.items():
                fleet.wait_job(job_id, lambda job: "UTC" in job.pauses.reported.reason, "the job is paused")
                (shown,) = fleet.convoy("jobs", "--owner", role, "-o", "json").json()
                assert f"00:00 UTC: the daily ceiling of $0.80 for owner '{role}'" in shown["paused"]
            assert len(server.asked) == 2
            fleet["orchestrator"].terminate()
            fleet.start("orchestrator/1", CONVOY_CEILING_OWNER_DAY_USD="10")
            for role, job_id in jobs.items():
                assert fleet.ended(job_id).status == "succeeded", fleet.logs()
                assert place.files(f"convoy/{role}")["steps.txt"] == b"1\n2\n"


def test_agents_begin_again_without_paying_twice(place: Place) -> None:
    """Their workers are killed before the last reply. Others take over, when the workspace has moved on."""
    fleet = place.fleet
    server = place.server
    look = LOOK.replace("SINCE", str(int(psutil.Process().create_time())))
    steps = f"RUN {look} | grep -aoE 'sk-the-[r]eal|^plante[d]$' > ROLE.txt; git log >> ROLE.txt"
    held = server.model = Held(lambda asked: results(asked) == 2)
    begun = len(server.asked)
    tasks = [
        {"role": role, "goal": f"{steps.replace('ROLE', role)}\nRUN cat {role}.txt"} for role in REAL_ROLES
    ]
    job_id = fleet.submit(place.job(*tasks))
    until(lambda: len(held.held) == len(REAL_ROLES), "both have one step left")
    for role in REAL_ROLES:
        fleet[role].kill()
    place.run(sed("echo two > notes.txt"))
    fleet.start(*(f"{role}/1" for role in REAL_ROLES))
    until(lambda: len(held.held) == 2 * len(REAL_ROLES), "both are there again")
    held.release.set()
    assert fleet.ended(job_id).status == "succeeded", fleet.logs()
    counts = [results(asked) for asked in server.asked[begun:]]
    last = "\n".join(f"{results(asked)}: {asked.messages[-1]}" for asked in server.asked[begun:])
    assert sorted(counts) == [0, 0, 1, 1, 2, 2, 2, 2], f"what was answered is asked again\n{last}"
    tree = place.files(f"convoy/{place.directory.name}")
    found = [tree[f"{role}.txt"][:15] for role in REAL_ROLES]
    assert found == [b"planted\ncommit "] * 2, "they find what is there, and no key"
    assert not any(KEY in str(asked.body) for asked in server.asked)


def test_agents_follow_the_workspace_and_resolve_their_conflicts(place: Place) -> None:
    """They are told of a file that moves between read and edit. Conflicts go back into their sessions, also
    on other workers."""
    fleet = place.fleet
    server = place.server
    begun = len(place.server.asked)
    edit = "RUN sed -i 's/^one$/ROLE/' notes.txt; chmod +x run.sh; cat docs/usage.md"
    wait = "RUN until grep -q moved docs/usage.md; do sleep 0.1; done"
    held = server.model = Held(lambda asked: results(asked) == 2)
    tasks = [{"role": role, "goal": f"{edit.replace('ROLE', role)}\n{wait}"} for role in REAL_ROLES]
    job_id = fleet.submit(place.job(*tasks, max_rounds=5))
    until(lambda: sum(results(asked) == 1 for asked in server.asked[begun:]) == 2, "both have read")
    place.run(sed("echo moved >> docs/usage.md"))
    until(lambda: len(held.held) >= 2, "both have been brought up to date")
    place.run(sed("sed -i 's/^one$/sed/' notes.txt"))
    resolving = server.model = Held(lambda asked: "Resolve the merge conflicts" in str(asked.messages))
    held.release.set()
    until(lambda: len(resolving.held) >= 2, "both have been sent back")
    assert all("cat docs/usage.md" in str(asked.body) for asked in resolving.held), "the session goes on"
    names = [name for name in fleet.members if name.partition("/")[0] in REAL_ROLES and fleet[name].runs]
    for name in names:
        fleet[name].kill()
    fleet.start(*(f"{role}/2" for role in REAL_ROLES))
    resolving.release.set()
    assert fleet.ended(job_id).status == "succeeded", fleet.logs()
    tree = place.files(f"convoy/{place.directory.name}")
    assert sorted(tree["notes.txt"].split()) == [b"claude-code", b"codex", b"sed"]
    assert tree["run.sh"] == FILES["run.sh"], "of which only the mode has changed"
    told = [one for one in server.asked[begun:] if "Others have changed them" in str(one.messages)]
    assert {asked.api for asked in told} == {"messages", "responses"}


GREET = b"def greet(name, title=None):\n    return name\n"
CONFIRM = "Read `greet` in greet.py again"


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
    assert not re.search(r"(?m)^(undone|restored) ", place.fleet.convoy("watch", job_id).good().out)


def test_real_agents_get_the_rules_apart_from_their_goals_also_when_resumed(place: Place) -> None:
    command = b"Arguments: <$ARGUMENTS>\nRUN touch broken\n"
    repository(place.directory / "repo", FILES | {".claude/commands/break.md": command})

    def model(asked: Asked) -> Said:
        return perform(
            asked, "RUN touch broken\n" + "RUN mv broken mended" * ("BROKEN!" in prompts_in(asked))
        )

    place.server.model, begun = model, len(place.server.asked)
    tasks = {"role": "claude-code", "goal": "/break it"}, {"role": "codex", "goal": "Break it too"}
    place.run(*tasks, check="! test -e broken || ! echo BROKEN'!'")
    last = {asked.api: asked for asked in place.server.asked[begun:] if "BROKEN!" in prompts_in(asked)}
    claude = last["messages"]
    codex = last["responses"]
    developer = str([item for item in codex.body["input"] if item.get("role") == "developer"])
    assert RULES[-1] in claude.system
    assert RULES[-1] in developer
    assert RULES[-1] not in prompts_in(claude) + prompts_in(codex)
    assert "Arguments: <it>" in prompts_in(claude)
    assert "check takes " in claude.system
    assert "* Break it too" in claude.system
    assert "check takes " in prompts_in(codex)
    assert f"{OTHER_GOALS}\\n* Break it" in str(codex.body)


def test_an_agent_is_told_of_another_job_and_gets_the_rules_in_its_message(place: Place) -> None:
    waiting = {"role": "sed", "goal": "Wait for ever and ever\nRUN while echo .; do sleep 1; done"}
    job_id = place.fleet.submit(place.job(waiting))

    def has_begun() -> bool:
        job = place.fleet.ask(lambda parts: parts.jobs().job(job_id))
        tasks = [state.task for state in job.tasks.values() if state.task.role == "sed"] if job else []
        return any(activity(place.fleet, task.task_id).step for task in tasks)

    until(has_begun, "the first job's agent runs")
    tree = place.run(sed("cp ~/told told; cp ~/convoy-other-tasks.txt others", role="prompted"))
    told = tree["told"].decode()
    place.fleet.convoy("cancel", job_id).good()
    assert tree["others"].decode() == f"{OTHER_GOALS}\n* Wait for ever and ever"
    assert "Wait for ever" not in told
    assert told.startswith("Be brief.\n\nRUN ")
    assert RULES[-1] in told


def test_a_planner_corrects_its_plan_in_its_session_and_survives_a_kill(place: Place) -> None:
    def writing(*needs: str) -> str:
        tasks = [sed("cp a b", id="b", needs=["a"]), sed("echo one > a", id="a", needs=needs)]
        return f"echo '{json.dumps({'tasks': tasks})}' > ~/convoy-plan.json; touch stray"

    held = Held(lambda asked: True)

    def model(asked: Asked) -> Said:
        if "in a cycle" not in str(asked.messages) or results(asked) != 1:
            return editor(asked)
        held(asked)
        return Said("", call=ToolCall("Bash", {"command": writing()}))

    place.server.model = model
    fleet = place.fleet
    fields = {"planner": "claude-code", "pipeline": {"generate": ["sed"]}, "budget": {"usd": 20}}
    job_id = fleet.submit(place.job(goal=f"RUN {writing('b')}", **fields))
    until(lambda: bool(held.held), "the planner has the error")
    # Earlier tests may have replaced the first worker.
    (worker,) = [one for one in fleet.members.values() if one.name.startswith("claude-code") and one.runs]
    worker.kill()
    held.release.set()
    worker.start()
    job = fleet.ended(job_id)
    assert job.status == "succeeded", job.reason
    assert job.published is not None, job.reason
    assert place.files(job.published.branch) == FILES | {"a": b"one\n", "b": b"one\n"}
    assert job.ledger.spent.usd > 0

    path = place.directory / "plan.yaml"
    fleet.convoy("plan", "--job", job_id, "--file", str(path)).good()
    assert [task.needs for task in load(path).tasks] == [("a",), ()]


@pytest.mark.parametrize("role", REAL_ROLES)
def test_an_agent_is_told_while_it_runs_and_after_the_end(place: Place, role: str) -> None:
    held = Held(lambda asked: results(asked) == 1)
    fleet = place.fleet
    place.server.model = held
    job_id = fleet.submit(place.job({"role": role, "goal": "Count\nRUN expr 6 '*' 7 | tee -a count"}))
    until(lambda: bool(held.held), "the agent is at work")
    task_id, _, _ = state_of(fleet.wait_job(job_id, lambda job: bool(job.units), "it has tasks"), "Count")
    following = fleet.begin("task", "show", task_id, "--follow", "-o", "json")
    fleet.convoy("tell", task_id[:8], f"The key is {KEY}\nRUN echo told >> count").good()

    def transcript() -> str:
        return str(fleet.ask(lambda parts: parts.prompts().transcript(place.directory.name, task_id)))

    until(lambda: "echo told" in transcript(), "the message reaches the running agent")
    held.release.set()
    assert fleet.ended(job_id).tasks[task_id].task.round == 1
    followed = fleet.end(following).good().out
    entries = [(one["kind"], one["text"]) for one in map(json.loads, followed.splitlines())]
    for entry in (("output", "42"), ("agent", "The edit is done."), ("status", "done")):
        assert entry in entries
    assert KEY not in followed
    assert entries.count(("output", "42")) == 1

    for word in ("later", "last"):  # the first id leads to the latest conversation
        text = f"Add {word}\nRUN echo {word} >> count"
        ended = fleet.convoy("tell", task_id, text, "--budget", "9", "-o", "json").good().json()
    assert ended["budget"]["usd"] == 9
    assert ended["spent"]["calls"] == 2
    assert place.files(ended["branch"])["count"] == b"42\ntold\nlater\nlast\n"
    titles = git(place.directory / "repo", "log", "-3", "--format=%s", ended["branch"])
    assert titles.splitlines() == ["Add last", "Add later", "Count"]


def test_a_stopped_task_keeps_its_edits_and_is_continued_in_its_job_or_after_it(place: Place) -> None:
    def slow(name: str, **fields: object) -> dict[str, Any]:
        wait = f"echo step >> {name}; grep -qx 'Go {name}' ~/told || while echo .; do sleep 1; done"
        return sed(wait, id=f"slow-{name}", **fields)

    def stop(name: str) -> str:
        task_id = state_of(job, f"step >> {name}")[0]
        until(lambda: activity(fleet, task_id).files, "the agent has written")
        assert "its edits are kept" in fleet.convoy("cancel", task_id[:8], "--reason", "slow").good().out
        return task_id

    fleet = place.fleet
    job_id = fleet.submit(
        place.job(slow("a"), slow("b"), sed("cp a c; grep -x 'Go a' ~/told >> c", needs=["slow-a"]))
    )
    job = fleet.wait_job(job_id, lambda job: bool(job.units), "it has tasks")
    stop("a")
    fleet.convoy("tell", job_id[:8], "Go a").good()
    fleet.convoy("retry", "slow-a").good()
    fleet.wait_job(job_id, lambda job: job.open_units == 1, "only the other task is left")
    other = stop("b")
    ended = fleet.ended(job_id)
    assert ended.status == "partial"
    assert ended.reason.endswith(" (slow)")
    assert ended.published is not None
    assert place.files(ended.published.branch) == FILES | {"a": b"step\nstep\n", "c": b"step\nstep\nGo a\n"}
    assert "+step" in fleet.convoy("task", "show", other, "--diff").good().out


def test_a_real_agent_is_stopped_at_its_limit_of_cost_and_another_takes_over_a_failed_task(
    place: Place,
) -> None:
    fleet = place.fleet
    server = place.server
    begun = len(place.server.asked)
    server.model = lambda asked: replace(editor(asked), usage=COSTLY)
    steps = {"role": "claude-code", "goal": "\n".join(f"RUN echo {step} >> steps" for step in range(3))}
    failing = sed("echo begun >> draft; test $(wc -l < draft) = 2")
    job = fleet.job_file(place.job(steps, failing, max_rounds=1))
    first = fleet.convoy("run", job, "--task-budget", "1", "--escalate", "codex", "-o", "json").json()
    assert first["status"] == "partial"
    assert "stopped after $1.35, since a task may cost $1.00" in first["reason"]
    assert any("The agent sed has failed" in prompts_in(asked) for asked in server.asked[begun:])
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
    assert timeline.tasks[task_id].usd == pytest.approx(JobView(timeline.job, timeline=timeline).usd)
    assert timeline.tasks[task_id].usd > 0.44


def test_questions_of_an_ended_job_are_answered_by_json_and_left_to_a_retry(place: Place) -> None:
    def asking(name: str) -> dict[str, Any]:
        ask = f"echo draft >> {name}; printf 'QUESTION: Which?\\nSay.\\n'"
        return sed(f"grep -A1 '^The user.s answer' ~/told >> {name} || {{ {ask}; }}", id=name)

    fleet = place.fleet
    ended = fleet.run_job(place.job(asking("a"), asking("b"), sed("cat a b > c", needs=["a", "b"])))
    assert (ended["status"], ended["commits"]) == ("partial", 0)
    assert [one["text"] for one in ended["questions"]] == ["Which?\nSay."] * 2
    about = {"job_id": ended["job_id"], "task_id": ended["questions"][0]["task_id"]}
    assert f"convoy answer {about['task_id'][:8]}" in fleet.convoy("watch", ended["job_id"]).out

    answer = partial(send_command, command=AnswerCommand(**about, question=1, text="blue"))
    (follow_up,) = {fleet.ask(answer), fleet.ask(answer)}
    assert fleet.ended(follow_up).status == "succeeded"
    for command, reason in (
        (AnswerCommand(**about, question=1, text="red"), f"job {follow_up} continues the task"),
        (TellCommand(job_id="unknown", task_id="t", text="red"), "there is no job"),
    ):
        with pytest.raises(BadInput, match=reason):
            fleet.ask(partial(send_command, command=command))
    assert "has no open question" in fleet.convoy("answer", about["task_id"], "red").err

    retried = fleet.convoy("retry", ended["job_id"], "-o", "json").good().json()
    assert retried["tasks"]["sed"] == {"done": 2}
    both = place.files(retried["branch"])["c"]
    assert [both.count(word) for word in (b"draft", b"blue", b"Nobody has answered")] == [2, 1, 1]
    report = fleet.audit()
    assert report.clean, report.as_json()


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
