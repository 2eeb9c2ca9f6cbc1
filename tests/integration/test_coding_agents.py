"""Coding agents on a fleet of real processes, which are killed or restarted meanwhile.

Jobs that need neither Kafka nor a kill are in `sandbox/test_scripted_agents.py` and `test_real_agents.py`.
"""

import json
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.job_file.loading import load
from codeconvoy.schemas.commands import TellCommand
from tests.support.agents.agent_roles import (
    COSTLY,
    KEYS,
    REAL_ROLES,
    SED_ROLE,
    real_roles,
    sed,
)
from tests.support.models.agent_model import Held, call_shell, editor, perform, prompts_in, results
from tests.support.models.llm_server import Asked, ModelServer
from tests.support.models.llm_shapes import Said, ToolCall
from tests.support.processes.agent_jobs import CALC, FILES, KEY, Place, activity, state_of
from tests.support.processes.fleets import CORE, ProcessFleet, unique_prefix, until
from tests.support.samples.git_repos import git
from tests.support.servers.services import erase_prefix
from tests.support.waits import WAIT_SECONDS, wait_for_one_day

pytestmark = pytest.mark.agents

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
    directory = tmp_path_factory.mktemp("agents")
    with ModelServer(model=editor, key=KEY) as server:
        roles = SED_ROLE + real_roles(server.url)
        with ProcessFleet(kafka, redis_server, prefix, directory, roles=roles, environment=KEYS) as started:
            started.launch_shared(*CORE, "sed")
            started.start(*REAL_ROLES)
            started["shared"].wait_ready()
            yield started, server
    erase_prefix(redis_server, prefix)


@pytest.fixture
def place(shared: tuple[ProcessFleet, ModelServer], tmp_path: Path) -> Iterator[Place]:
    fleet, server = shared
    yield Place(fleet, server, tmp_path)
    server.model = editor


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


def test_real_agents_wait_at_a_ceiling_and_go_on_when_it_is_raised(kafka, redis_url, prefix, tmp_path):
    with ModelServer(model=lambda asked: replace(editor(asked), usage=COSTLY), key=KEY) as server:
        roles = real_roles(server.url)
        with ProcessFleet(
            kafka, redis_url, prefix, tmp_path / "fleet", roles=roles, environment=KEYS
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


def test_agents_resolve_their_conflicts_in_their_sessions_also_on_other_workers(place: Place) -> None:
    fleet = place.fleet
    server = place.server
    edit = "RUN sed -i 's/^one$/ROLE/' notes.txt; chmod +x run.sh; cat docs/usage.md"
    held = server.model = Held(lambda asked: results(asked) == 1)
    tasks = [{"role": role, "goal": edit.replace("ROLE", role)} for role in REAL_ROLES]
    job_id = fleet.submit(place.job(*tasks, max_rounds=5))
    until(lambda: len(held.held) >= 2, "both have edited")
    place.run(sed("sed -i 's/^one$/sed/' notes.txt"))
    resolving = server.model = Held(lambda asked: "Resolve the merge conflicts" in str(asked.messages))
    held.release.set()
    until(lambda: resolving.held, "the first holds the claim to resolve the conflict")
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
def test_a_planner_adds_a_missing_step_in_its_conversation_and_on_the_result(place, role):
    def writing(*tasks):
        return f"RUN echo '{json.dumps({'tasks': tasks})}' > ~/convoy-plan.json"

    first = writing(sed("echo one > a", id="a"), sed("echo two > b", id="b"))
    second = writing(sed("cat a b > c", id="c")).replace("RUN ", "RUN test -f a -a -f b && ")

    def model(asked):  # a conversation that began anew would write the first plan again
        is_further = "No step of your plan is left" in prompts_in(asked)
        return perform(asked, f"{first}\n{second}\nSAY c was missing" if is_further else first)

    place.server.model = model
    fields = {"planner": role, "pipeline": {"generate": ["sed"]}, "check": "test -f calc.py"}
    job = place.fleet.ended(place.fleet.submit(place.job(goal="Write a, b and c", **fields)))
    assert job.status == "succeeded", job.reason
    assert place.files(job.published.branch)["c"] == b"one\ntwo\n"
    assert [(one.added, one.reason) for one in job.planning.revisions] == [(("c",), "c was missing")]
    assert job.planning.turn_count == 2


@pytest.mark.parametrize("is_thinking", [False, True])
@pytest.mark.parametrize("role", REAL_ROLES)
def test_an_interrupted_agent_keeps_its_edits_and_its_conversation(place, role, is_thinking):
    """It is in its first call of the model, or in a command that would never end."""
    held = Held(lambda asked: is_thinking)
    ending = threading.Event()
    heard = []

    def model(asked: Asked) -> Said:
        if "Leave that" not in str(asked.messages):
            return held(asked)
        heard.append(str(asked.messages))
        if len(heard) > 1:
            ending.wait(WAIT_SECONDS)
            return Said("The edit is done.")
        return call_shell(asked, "echo told >> count")

    fleet = place.fleet
    place.server.model = model
    job_id = fleet.submit(place.job({"role": role, "goal": "Count\nRUN echo own >> count; sleep 1000"}))
    task_id, _, _ = state_of(fleet.wait_job(job_id, lambda job: bool(job.units), "it has tasks"), "Count")
    until(lambda: held.held or activity(fleet, task_id).files, "the agent is busy")
    command = TellCommand(job_id=job_id, task_id=task_id, text="Leave that", interrupts=True)
    fleet.ask(lambda parts: send_command(parts, command))
    until(lambda: activity(fleet, task_id).last_message, "the message is no longer pending")
    ending.set()
    job = fleet.ended(job_id)
    held.release.set()
    assert (job.status, job.tasks[task_id].task.round) == ("succeeded", 1), fleet.logs()
    assert place.files(job.published.branch)["count"] == (b"told\n" if is_thinking else b"own\ntold\n")
    assert "echo own" in heard[0]
    assert heard[0].count("Leave that") == heard[0].count("The user has interrupted you") == 1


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
