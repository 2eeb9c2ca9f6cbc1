"""Whole jobs of coding agents that are shell scripts, on a fleet in this process."""

import re
from functools import partial
from typing import Any

import pytest

from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.fleet import fleet as connected
from codeconvoy.orchestrator.views.tasks.drafts import read_draft
from codeconvoy.schemas.commands import AnswerCommand, TellCommand
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.workers.coding.wording.first_message import OTHER_GOALS, RULES
from codeconvoy.workers.coding.wording.messages import NUDGE
from codeconvoy.workers.runtime.projection.protocol import Snapshot
from tests.support.agents.agent_roles import KEYS, SED_ROLE, after, sed
from tests.support.models.agent_model import editor
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import FILES, KEY, Place, activity, authors, state_of
from tests.support.processes.fleets import CORE, until
from tests.support.samples.git_repos import git
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = pytest.mark.journey

ROLES = r"""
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

[roles.stepping]
kind = "edit"
provider = "agent"
options.preset = "codex"
options.base_url = "SERVER/v1"
options.argv = ['sh', '-c', 'eval "$(grep "^RUN " | cut -c5-)"']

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
"""Shell scripts. The first four are like `sed`.
The others only write down their messages: one while it runs, the other each time that it is resumed."""
SILENT = ("listening", "deaf")


@pytest.fixture(scope="module")
def signals(tmp_path_factory):
    """A folder that the agents see."""
    folder = tmp_path_factory.mktemp("signals")
    folder.chmod(0o755)  # if the tests run as root, a sandbox has another user
    return folder


@pytest.fixture
def signal(signals, tmp_path):
    """A file that the test creates to let its agents go on."""
    return signals / tmp_path.name


def wait_for(signal):
    return f"until test -e {signal}; do echo busy; sleep 0.1; done"


@pytest.fixture(scope="module")
def shared(redis_server, tmp_path_factory, signals):
    directory = tmp_path_factory.mktemp("fleet")
    with ModelServer(model=editor, key=KEY) as server:
        roles = SED_ROLE + ROLES.replace("SERVER", server.url)
        environment = KEYS | {"CONVOY_SANDBOX_PATHS": str(signals)}
        with HostedFleet(redis_server, directory, roles=roles, environment=environment) as fleet:
            fleet.share(*CORE, "sed", "impatient", "prompted", "afresh", "stepping", *SILENT)
            yield fleet, server


@pytest.fixture
def place(shared, tmp_path):
    return Place(*shared, tmp_path)


def test_work_that_a_program_asks_for_and_undoes_is_reported(place: Place) -> None:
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
    assert re.search(r"(?m)^altered .* first.txt \(change 1", summary)
    assert re.search(r"(?m)^altered .* calc.py \(change 1", summary)
    assert fleet.ended(job_id).tally.turns == {"first": 2}
    assert "altered" in fleet.convoy("why", "first.txt:1", "-w", spec["workspace"]).good().out
    assert fleet.audit().clean


def test_the_steps_of_a_plan_exchange_notes_without_a_further_turn(place: Place) -> None:
    writer = sed("touch a; ~/convoy-note ids are $(echo STRINGS | tr A-Z a-z)", id="writer")
    beside = sed("until ~/convoy-note | grep strings > beside; do echo busy; sleep 0.1; done", id="beside")
    found = """echo '{"outcome": "done", "further_work": ["Add the route"]}'"""
    later = sed(f"~/convoy-note > later; {found}", id="later", needs=["beside"])
    job_id = place.fleet.submit(place.job(writer, beside, later, goal="Store the orders"))
    job = place.fleet.ended(job_id)
    files = place.files(job.published.branch)
    assert files["later"] == files["beside"]
    assert files["later"].endswith(b"not from the user: ids are strings\n")
    assert job.tally.turns == {"first": 3}
    assert job.tasks[state_of(job, "> later")[0]].task.report.further_work == ("Add the route",)


def test_the_files_that_the_check_writes_do_not_land(place: Place) -> None:
    check = "echo '# checked' >> $(ls calc.*); date > results.csv"  # the goal must not name the file
    spec = place.job(sed(f"echo work > own.txt; {check}; git add --all"), check=check)
    job_id = place.fleet.submit(spec)
    summary = place.fleet.convoy("watch", job_id).good().out
    assert "the check rewrites 'calc.py' even without edits" in summary
    landed = git(place.directory / "repo", "diff", "--name-only", f"HEAD...convoy/{spec['workspace']}")
    assert landed.split() == ["own.txt"]


def test_the_whole_output_is_a_file_that_the_agent_can_read(place: Place) -> None:
    """Each goal passes alone. The later one mends their clash with a line that only the file has."""
    check = "seq 5000; if [ -e x -a -e y -a ! -s mend ]; then echo KeyError: 1; false; fi"
    read = "grep -x 2500 $(grep -o '/[^ ]*output.log' ~/told) /dev/null > mend || rm mend"
    spec = place.job(sed("touch x", read), sed("touch y", read), check=check)
    ended = place.fleet.run_job(spec)
    assert b"2500" in place.files(ended["branch"])["mend"]


def test_a_file_that_a_step_writes_among_build_output_is_in_the_draft(place: Place) -> None:
    script = "echo dist > .gitignore; mkdir dist; echo own > dist/shim.js; echo built > dist/bundle.js"
    step = """printf '{"type": "item.started", "item": {"changes": [{"path": "%s/dist/shim.js"}]}}' $PWD"""
    step += """; echo; echo '{"type": "turn.completed"}'"""
    job_id = place.fleet.submit(place.job({**sed(f"{script}; {step}"), "role": "stepping"}))
    (ignored,) = place.fleet.convoy("watch", job_id, "-o", "json").good().json()["ignored_files"]
    assert ignored["path"] == "dist/shim.js"
    assert "+own" in place.fleet.convoy("task", "show", ignored["task_id"], "--diff").good().out


TOKEN = "echo ghp_$(head -c 99 /dev/urandom | base64 | tr -dc A-Za-z0-9 | head -c 36)"
BAD = {
    "slow": ("while :; do echo busy; sleep 2; done", "not done"),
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
        f"if test -e polished; then {RESOLVE}; else {after('bad')}; "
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


def test_agents_without_sessions_resolve_their_conflicts_with_each_other(place, signal):
    fleet = place.fleet
    names = ("ant", "bee", "cat")
    # Each appends its line only if it is given no draft, and waits until all have done so.
    script = (
        f"if grep -q '^<<<<<<< ' notes.txt; then {RESOLVE}; cp ~/told NAME.told; "
        f"else echo NAME >> notes.txt; {wait_for(signal)}; fi"
    )
    tasks = [{"role": "sed", "goal": f"Add {name}\nRUN {script.replace('NAME', name)}"} for name in names]
    job_id = submit_until_edited(place, *tasks)
    signal.touch()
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


LARGE = "seq -f %01000g 9000"
"""Prints 9 MB."""


def test_edits_over_a_limit_go_back_to_the_agent_and_can_be_had_as_a_patch(place):
    fleet = place.fleet
    repo = place.directory / "repo"
    large = sed(f"{LARGE} > large.txt; echo small > small.txt; ln -sf /etc/hosts link")
    many = sed("mkdir -p many; cd many; touch $(seq 1001)")
    tidy = sed(f"if grep -q 'too [l]arge.*dump' ~/told; then rm dump; touch tidy; else {LARGE} > dump; fi")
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
    assert (repo / "large.txt").read_text().split() == [f"{number:01000}" for number in range(1, 9_001)]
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
    assert answer.replace("ANSWER:", "answer ") in fleet.convoy("task", "show", answers[0]["task_id"]).out


def test_strong_consistency_holds_for_the_files_that_an_agent_has_opened(place: Place, signal) -> None:
    fleet = place.fleet
    copy = f"cat notes.txt > copy.txt; {wait_for(signal)}"
    job_id = fleet.submit(place.job(sed(copy), consistency="strong"))
    planned = fleet.wait_job(job_id, lambda job: "copy.txt" in str(job.tasks), "the task is planned")
    task_id = state_of(planned, "copy.txt")[0]
    until(lambda: "copy.txt" in activity(fleet, task_id).files, "the agent has read")
    place.run(sed("echo two > notes.txt"))
    signal.touch()
    assert fleet.ended(job_id).status == "succeeded", fleet.logs()
    assert place.files(f"convoy/{place.directory.name}")["copy.txt"] == b"two\n"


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
    assert (
        tree["others"].decode()
        == f"{OTHER_GOALS}\n* Wait for ever and ever RUN while echo .; do sleep 1; done"
    )
    assert "Wait for ever" not in told
    assert told.startswith("Be brief.\n\nRUN ")
    assert RULES[-1] in told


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
    assert ended.status == "succeeded"
    assert ended.reason.endswith(" (slow)")
    assert ended.published is not None
    assert place.files(ended.published.branch) == FILES | {"a": b"step\nstep\n", "c": b"step\nstep\nGo a\n"}
    assert "+step" in fleet.convoy("task", "show", other, "--diff").good().out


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


def test_diff_shows_the_edits_of_an_agent_while_its_check_runs(place):
    fleet = place.fleet
    job_id = fleet.submit(place.job(sed("echo fresh > now.txt"), check="! test -e now.txt || sleep 600"))
    (state,) = authors(fleet.wait_job(job_id, lambda job: job.units, "it has a task"))
    task_id = state.task.task_id
    until(lambda: activity(fleet, task_id).checks, "the check runs")
    (draft,) = fleet.convoy("diff", task_id[:6], "-o", "json").good().json()["drafts"]
    fleet.convoy("cancel", job_id).good()
    assert "+fresh" in draft["diff"]
    assert draft["is_current"]


def test_an_agent_fails_if_the_check_keeps_failing_with_its_edits(place):
    script = sed("echo broken > state.txt")
    job = place.fleet.ended(
        place.fleet.submit(place.job(script, check="! grep -s broken state.txt", max_rounds=1))
    )
    _, status, reason = state_of(job, "broken")
    assert status is TaskStatus.FAILED
    assert "the check fails with its edits" in reason
    assert job.tally.turns == {"first": 1, "check": 2}


def test_agents_that_write_one_new_file_both_keep_their_work(place, signal):
    fleet = place.fleet
    overwrite = f"{wait_for(signal)}; echo second > both.txt"
    script = f"if grep -sq second both.txt; then sed -i '/^[<=>]/d' both.txt; else {overwrite}; fi"
    job_id = fleet.submit(place.job(sed(script)))
    (state,) = authors(fleet.wait_job(job_id, lambda job: job.units, "it has a task"))
    until(lambda: activity(fleet, state.task.task_id).step, "it has begun without the file")
    place.run(sed("echo first > both.txt"))
    signal.touch()
    job = fleet.ended(job_id)
    assert job.status == "succeeded", job.reason
    assert sorted(place.files(job.published.branch)["both.txt"].split()) == [b"first", b"second"]


@pytest.mark.parametrize("owner", ["", "ann"])
def test_a_job_without_a_check_runs_that_of_a_shared_branch_with_its_settings(place, owner, monkeypatch):
    monkeypatch.setattr("codeconvoy.orchestrator.client.control.current_owner", lambda: owner)

    def run(command, **settings):
        spec = place.job(sed(command), branch="shared", gate=False, **settings)
        del spec["workspace"]
        return place.fleet.run_job(spec)

    check = "test -e installed && ! grep -s broken usage.md"
    first = run("echo more >> usage.md", check=check, prepare="touch installed", directory="docs")
    assert (first["status"], first["owner"]) == ("succeeded", owner)
    second = run("if [ -e ~/tried ]; then echo sound; else touch ~/tried; echo broken; fi > docs/usage.md")
    assert second["status"] == "succeeded", second["reason"]
    assert place.files("shared")["docs/usage.md"] == b"sound\n"


def test_dependent_steps_install_from_scratch_once(place: Place) -> None:
    steps = [
        {**sed(f"echo {name} > {name}.txt"), "id": name, "needs": list(needs)}
        for name, needs in (("a", ""), ("b", "a"), ("c", "b"))
    ]
    install = {"prepare": "cp calc.py ~/installed", "prepare_inputs": ["calc.py"]}
    job = place.fleet.run_job(place.job(*steps, check="test -e ~/installed", **install))
    assert job["status"] == "succeeded", job["reason"]
    assert ["from scratch" in run["reason"] for run in job["prepare_runs"]] == [False, True]


@pytest.mark.parametrize("is_queued", [False, True])
def test_a_goal_that_is_told_during_the_check_lands_only_with_the_correction(place, signal, is_queued):
    """The first version's check never ends: either after the agent's turn, or at the gate."""
    fleet = place.fleet
    check = "if test -e first && ! test -e second; then sleep 1000; fi"
    spec = place.job(sed("echo one > first"), sed(wait_for(signal), "echo two > other"), check=check)
    job_id = fleet.submit(spec)
    job = fleet.wait_job(job_id, lambda job: len(authors(job)) == 2, "it has its tasks")
    task_id = next(state.task.task_id for state in job.tasks.values() if "> first" in state.task.goal)
    if is_queued:
        fleet.wait_job(job_id, lambda job: job.tasks[task_id].status is TaskStatus.QUEUED, "it is queued")
    else:
        until(lambda: activity(fleet, task_id).check_since, "its check runs")
    assert "pending" in fleet.convoy("tell", task_id, "RUN cp first second").good().out
    signal.touch()
    job = fleet.ended(job_id)
    assert (job.status, job.tally.changes) == ("succeeded", 2), job.reason
    assert job.tasks[task_id].task.round == 1 + is_queued
    assert place.files(job.published.branch)["second"] == b"one\n"


def test_an_interrupted_script_begins_again_with_its_edits_and_the_message(place):
    fleet = place.fleet
    job_id = fleet.submit(place.job(sed("test -e first || { echo one > first; sleep 1000; }")))
    task_id, _, _ = state_of(fleet.wait_job(job_id, lambda job: bool(job.units), "it has tasks"), "first")
    until(lambda: activity(fleet, task_id).files, "it has edited")
    command = TellCommand(job_id=job_id, task_id=task_id, text="RUN cat first >> second", interrupts=True)
    fleet.ask(lambda parts: send_command(parts, command))
    assert place.files(fleet.ended(job_id).published.branch)["second"] == b"one\n"
