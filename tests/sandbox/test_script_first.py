"""Jobs with a `script`, judged by their branch and by the programs that their sandboxes start."""

import json

import pytest

from codeconvoy.workers.sandbox.sandbox import Sandbox
from tests.support.processes.agent_jobs import Place, authors
from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import git, repository
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = pytest.mark.journey

ROLES = r"""
[roles.paid]
kind = "edit"
provider = "agent"
prompt = ""
options = { argv = ['sh', '-c', 'eval "$(tee told | grep "^RUN " | cut -c5-)"', 'paid-agent'] }
"""
FIX = "git grep -l 'a - b' | xargs sed -i 's/a - b/a + b/'"
APPEND = "echo two >> notes.txt"
REPAIR = {"role": "paid", "goal": "Migrate\nRUN rm -f broken"}
CHECK = "test ! -e broken"
CAMPAIGN = {
    "goal": "Migrate\nRUN echo new > old.txt",
    "until": "git grep -n -e 'a - b' -e '^old' -- calc.py old.txt",
    "pipeline": {"generate": ["paid"], "review": [], "test": []},
    "check": CHECK,
}


@pytest.fixture(scope="module")
def fleet(redis_server, tmp_path_factory):
    with HostedFleet(redis_server, tmp_path_factory.mktemp("fleet"), roles=ROLES) as fleet:
        fleet.share(*CORE, "paid")
        yield fleet


@pytest.fixture
def place(fleet, tmp_path):
    return Place(fleet, None, tmp_path)


@pytest.fixture
def runs(monkeypatch):
    """The runs of scripts and the turns of agents, in their order."""
    started = []
    start = Sandbox.start

    async def record(sandbox, argv, *arguments, **keywords):
        if "paid-agent" in argv:
            started.append("agent")
        elif "CONVOY_XARGS" in argv[-1]:
            started.append("script")
        return await start(sandbox, argv, *arguments, **keywords)

    monkeypatch.setattr(Sandbox, "start", record)
    return started


def test_a_script_needs_no_agent_until_the_user_asks_for_more(place, runs):
    script = f"git grep -l absent | xargs sed -i s/a/b/ && {APPEND}; echo x > kept.py"
    script += "; echo kept.py > .gitignore"
    job_id = place.fleet.submit(place.job(REPAIR, script=script, check=CHECK))
    (author,) = authors(place.fleet.wait_job(job_id, lambda job: job.ended, "the job ends"))
    assert runs == ["script"]
    place.fleet.convoy("tell", author.task.task_id, "More\nRUN echo three >> notes.txt").good()
    files = place.files(f"convoy/{place.directory.name}")
    assert runs == ["script", "agent"]
    assert files["notes.txt"] == b"one\ntwo\nthree\n"
    assert script in files["told"].decode()
    changes = place.fleet.ask(lambda fleet: fleet.workspaces().changes(place.directory.name))
    assert [change.role for change in changes] == ["job-script", "paid"]


@pytest.mark.parametrize("script", ["sed -i s/a/b/ $(git grep -l absent)", "git grep -q absent && touch x"])
def test_nothing_to_change_is_no_failure_even_with_a_rule(place, runs, script):
    job_id = place.fleet.submit(place.job(REPAIR, script=script, retry={"rules": ["Be brief"]}))
    assert "The script had nothing to change" in place.fleet.convoy("watch", job_id).good().out
    assert runs == ["script"]


@pytest.mark.parametrize(
    ("script", "fields", "told"),
    [
        (f"{APPEND}; touch broken", {"check": CHECK}, "changed broken, notes.txt"),
        (f"#!/bin/sh -e\n{APPEND}; expr 6000 + 7; false; {APPEND}", {}, "6007"),
        (APPEND, {"retry": {"rules": ["Be brief"]}}, "Be brief"),
    ],
    ids=["red", "halfway", "rule"],
)
def test_the_agent_continues_from_the_edits(place, runs, script, fields, told):
    files = place.run(REPAIR, script=script, **fields)
    assert runs == ["script", "agent"]
    assert files["notes.txt"] == b"one\ntwo\n"
    assert told in files["told"].decode()


@pytest.mark.parametrize(
    ("script", "preflight", "turns"),
    [(APPEND, True, 1), ("true", False, 1), ("touch mended", True, 0)],
)
def test_a_check_that_was_red_goes_to_the_agent_if_it_stays_red(place, runs, script, preflight, turns):
    mend = {"role": "paid", "goal": "Migrate\nRUN touch mended"}
    assert "mended" in place.run(mend, script=script, check="ls mended", preflight=preflight)
    assert runs.count("agent") == turns


def test_a_failure_at_the_gate_goes_to_the_agent(place, runs, monkeypatch):
    monkeypatch.setattr("codeconvoy.workers.coding.rounds.agent_check.QUICK_SECONDS", 0)
    files = place.run(REPAIR, script=f"{APPEND}; touch broken", check=CHECK)
    assert runs == ["script", "agent"]
    assert files["notes.txt"] == b"one\ntwo\n"
    assert b"not merged yet" in files["told"]


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        (f"tpyo; {APPEND}", "can't run"),
        ("git grep --tpyo | xargs sed -i s/a/b/", "has failed without an edit (exit status 129)"),
        ("echo x > run.sh", "is refused: it changes protected files"),
    ],
)
def test_a_broken_script_starts_no_agent_even_in_a_retry(place, runs, script, reason):
    job_id = place.fleet.submit(place.job(REPAIR, script=script, protect=["run.sh"]))
    (author,) = authors(place.fleet.wait_job(job_id, lambda job: job.ended, "the job ends"))
    assert f"because the script {reason}" in author.reason
    place.fleet.convoy("retry", author.task.task_id if "grep" in script else job_id)
    assert runs == ["script", "script"]


def test_agents_get_the_problems_that_the_script_has_left(place, runs):
    files = place.run(script=f"{FIX}; exit 1", **CAMPAIGN)
    assert runs == ["script", "agent"]
    assert FIX in files["told"].decode()
    assert b"+    return a + b" in files["told"]


@pytest.mark.parametrize("script", [FIX, "true"])
def test_the_retry_of_a_campaign_does_not_repeat_the_script(place, runs, script):
    idle = {**CAMPAIGN, "goal": "Migrate\nRUN rm told; echo NOTHING TO DO", "max_rounds": 1}
    job_id = place.fleet.submit(place.job(script=script, **idle))
    place.fleet.convoy("watch", job_id)
    rule = "Do it\nRUN echo new | tee old.txt > calc.py"
    place.fleet.convoy("retry", job_id, "--rule", rule).good()
    assert runs.count("script") == 1


@pytest.mark.parametrize("until", ["git grep -n 'a - b' -- calc.py", "git grep -n absent"])
def test_a_check_that_stays_red_is_no_success_though_no_problem_is_left(place, until):
    fields = {**CAMPAIGN, "until": until, "check": "ls mended"}
    job_id = place.fleet.submit(place.job(script=FIX, **fields))
    ended = place.fleet.convoy("watch", job_id, "-o", "json").json()
    assert ended["status"] == "failed"
    assert "the check failed" in ended["reason"]


def test_a_finder_whose_tool_fails_behind_a_filter_starts_nothing(place, runs):
    job_id = place.fleet.submit(place.job(script=FIX, **{**CAMPAIGN, "until": "false | grep old"}))
    ended = place.fleet.convoy("watch", job_id, "-o", "json").json()
    assert (ended["status"], runs) == ("failed", [])
    assert "`false` failed with exit status 1" in ended["reason"]


@pytest.mark.parametrize(("repair", "is_reported"), [("echo new > a.txt", False), ("true", True)])
def test_a_change_that_stops_a_finder_is_repaired_or_reported(fleet, runs, tmp_path, repair, is_reported):
    repo = tmp_path / "repo"
    repository(repo, {"a.txt": b"old\n", "find.sh": b"grep -q stop a.txt || grep -Hn old *.txt || true\n"})
    options = ("--name", f"stop-{is_reported}".lower(), "--agent", "paid", "--check", CHECK, "-o", "json")
    campaign = ("--until", "sh find.sh", "--script", "echo stop > a.txt", f"Renew\nRUN {repair}")
    done = fleet.convoy("run", "--each", str(repo), *options, *campaign).good()
    (row,) = json.loads(done.out)["targets"]
    branch = row["branch"]
    assert runs == ["script", "agent"]
    assert ("possibly silenced in 1 place" in fleet.convoy("watch", row["job_id"]).out) == is_reported
    assert ("unconfirmed: a.txt" in git(repo, "log", branch)) == is_reported
    assert git(repo, "show", f"{branch}:a.txt").strip() == ("stop" if is_reported else "new")


def test_a_group_runs_the_script_in_each_folder_with_problems(fleet, runs, tmp_path):
    repo = tmp_path / "repo"
    repository(repo, {"a/x.py": b"a - b\n", "b/x.py": b"a - b\n", "c/x.py": b"a + b\n"})
    options = ("--name", "sums", "--agent", "paid", "--check", CHECK, "--until", "git grep -n 'a - b'")
    targets = (str(repo / folder) for folder in "abc")
    done = fleet.convoy("run", "--each", *targets, *options, "--script", FIX, "-o", "json", "Add up").good()
    assert [row["state"] for row in json.loads(done.out)["targets"]] == ["ready", "ready", "clean"]
    assert runs == ["script", "script"]
    branch = git(repo, "branch", "--list", "convoy/sums-a-*").strip()
    assert git(repo, "diff", "--name-only", "HEAD", branch).split() == ["a/x.py"]


def test_a_conflict_in_an_update_goes_to_the_agent(place, runs):
    resolve = {"role": "paid", "goal": "Migrate\nRUN printf 'one\\nmine\\ntwo\\n' > notes.txt"}
    job_id = place.fleet.submit(place.job(resolve, script=APPEND, workspace=""))
    place.fleet.convoy("watch", job_id).good()
    (place.directory / "repo/notes.txt").write_text("one\nmine\n")
    git(place.directory / "repo", "commit", "-m", "Add a note", "notes.txt")
    updated = json.loads(place.fleet.convoy("update", job_id, "-o", "json").good().out.splitlines()[-1])
    assert runs == ["script", "agent"]
    assert APPEND in place.files(updated["branch"])["told"].decode()
