"""Whole jobs whose agents work while the trial run goes on, or start without an install."""

import math
import re

import msgspec
import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.retry import plan_retry
from codeconvoy.schemas.job.life_cycle.preflight import needs_confirmation, preflight_of
from codeconvoy.workers.coding.rounds import agent_setup
from codeconvoy.workers.consumers.gate.gate import Gate
from tests.support.agents.agent_roles import SED_ROLE, sed
from tests.support.processes.agent_jobs import Place, activity, authors
from tests.support.processes.fleets import CORE, until
from tests.support.samples.git_repos import commit, git
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = pytest.mark.journey

WRITES = "echo '# checked' >> $(ls calc.*); date > $(echo results).csv; date > $(echo added).csv"
"""What a check writes. A goal that runs it must not name the files."""


@pytest.fixture(scope="module")
def signals(tmp_path_factory):
    folder = tmp_path_factory.mktemp("signals")
    folder.chmod(0o755)  # if the tests run as root, a sandbox has another user
    (folder / "inner").mkdir()  # a change in the folder itself would count as a change of the machine's tools
    return folder


@pytest.fixture
def signal(signals, tmp_path):
    """A file that the test creates to let its check go on."""
    return signals / "inner" / tmp_path.name


@pytest.fixture(scope="module")
def fleet(redis_server, tmp_path_factory, signals):
    environment = {"CONVOY_SANDBOX_PATHS": str(signals)}
    directory = tmp_path_factory.mktemp("fleet")
    with HostedFleet(redis_server, directory, roles=SED_ROLE, environment=environment) as fleet:
        fleet.share(*CORE, "sed")
        yield fleet


@pytest.fixture
def place(fleet, tmp_path, monkeypatch):
    monkeypatch.setattr(agent_setup, "UNSEEN_SECONDS", 0.0)
    return Place(fleet, None, tmp_path)


def held(signal, then):
    return f"until test -e {signal}; do sleep 0.1; done; {then}"


def finish_early(fleet, spec):
    """Submit a job, and return its id once its agent has finished, and waits for the verdict."""
    job_id = fleet.submit(spec)
    (author,) = authors(fleet.wait_job(job_id, lambda job: bool(job.units), "the goal has a task"))
    until(lambda: activity(fleet, author.task.task_id).checks == ("trial run",), "the agent has finished")
    job = fleet.job(job_id)
    assert (preflight_of(job), job.tally.proposals) == (None, {})
    return job_id


def landed(place, job):
    return git(place.directory / "repo", "diff", "--name-only", f"HEAD...{job.published.branch}").split()


def test_early_edits_are_judged_with_the_findings_after_one_install(place, signal):
    goal = sed(f"cp deps/x own.txt; {WRITES}; git add a*.csv; date > named.csv")
    prepare = "mkdir deps; date > deps/x"
    spec = place.job(
        goal, prepare=prepare, check=held(signal, f"{WRITES}; date > named.csv"), fresh_check=False
    )
    job_id = finish_early(place.fleet, spec)
    assert len(place.fleet.job(job_id).prepare_runs) == 1
    signal.touch()
    job = place.fleet.ended(job_id)
    assert landed(place, job) == ["added.csv", "own.txt"]
    printed = " ".join(place.fleet.convoy("status", job_id).out.split())
    assert "the check creates 'added.csv', which the agent has added to git" in printed
    assert "named.csv" in printed.partition("ignore")[2]
    assert (sum(job.tally.turns.values()), job.tally.reworks) == (2, 0)  # it is asked about the others


def test_an_agent_is_asked_once_about_its_file_that_the_check_creates_too(place, signal):
    add_if_asked = "grep -q 'git add --forc[e]. on those.*deps.lock' ~/told && git add --force deps.lock"
    goal = sed(f"echo use > ci.sh; touch deps.lock; {add_if_asked}; true")
    job_id = finish_early(place.fleet, place.job(goal, check=held(signal, "touch deps.lock")))
    signal.touch()
    job = place.fleet.ended(job_id)
    assert landed(place, job) == ["ci.sh", "deps.lock"]
    assert sum(job.tally.turns.values()) == 2


def test_only_commands_that_have_never_started_hold_the_agents(place, signal, monkeypatch):
    monkeypatch.setattr(agent_setup, "UNSEEN_SECONDS", math.inf)
    check = held(signal, f"{WRITES}; test -e fixed || {{ echo 'not ok 1 - adds'; exit 1; }}")
    signal.touch()
    first = place.run(sed("touch fixed; cp ~/told ."), check=check)
    assert b"It has failed with the work that is committed so far" in first["told"]

    signal.unlink()
    git(place.directory / "repo", "commit", "--allow-empty", "-m", "Her own")
    job_id = finish_early(
        place.fleet, place.job(sed("touch fixed; cp ~/told ."), check=check, workspace="later")
    )
    signal.touch()
    told = place.files(place.fleet.ended(job_id).published.branch)["told"].decode()
    assert "Before an earlier task, the check has failed: adds failed" in told
    assert "what the check creates: added.csv, results.csv" in told


@pytest.mark.parametrize("last_words", ["", "QUESTION: Which one?"])
def test_an_unusable_check_pauses_the_agents_with_their_work(place, signal, last_words):
    fleet = place.fleet
    check = held(signal, f"{WRITES}; grep -q repaired {signal} || exit 127")
    goal = sed(f"test -e own.txt && touch again.txt && exit; touch own.txt; {WRITES}; echo '{last_words}'")
    job_id = finish_early(fleet, place.job(goal, check=check))
    signal.touch()
    job = fleet.ended(job_id)
    assert job.reason.startswith("the agents are paused with their work kept, because the check can't start")
    assert not job.tally.changes

    signal.write_text("repaired")
    retried = fleet.ended(fleet.convoy("retry", job_id, "-o", "json").good().json()["job_id"])
    # Finished work needs no further turn, but an agent that has asked is not finished.
    assert landed(place, retried) == (["again.txt", "own.txt"] if last_words else ["own.txt"])


def test_finished_work_waits_for_the_question_about_unchecked_work(place, signal):
    fleet = place.fleet
    goal = sed("test -e own.txt && touch again.txt; touch own.txt")
    spec = place.job(goal, check=held(signal, "false"), human={"confirms_unchecked": True})
    job_id = finish_early(fleet, spec)
    signal.touch()
    job = fleet.ended(job_id)
    assert (needs_confirmation(job), job.tally.changes) == (True, 0)

    retry = fleet.ask(lambda parts: plan_retry(parts, job))
    confirmed = replace(retry, human=replace(retry.human, confirms_unchecked=False))
    retried = fleet.ended(fleet.submit(msgspec.json.encode(confirmed).decode()))
    assert (authors(retried)[0].changed, retried.tally.turns) == (("own.txt",), {})


@pytest.fixture
def waiting_gates(monkeypatch):
    """The ids of the jobs with a batch that only waits for their verdict."""
    job_ids = set()
    wait = Gate._wait_until_cleared

    def note(gate, job_id):
        job_ids.add(job_id)
        return wait(gate, job_id)

    monkeypatch.setattr(Gate, "_wait_until_cleared", note)
    return job_ids


def queue_early(place, signal, waiting_gates, then):
    """Return a job whose change has passed the gate's check, while its trial run is held."""
    fleet = place.fleet
    check = f"test -e own.txt && exit; {held(signal, then)}"
    signal.touch()
    place.run(sed("touch first.txt"), check=check)
    signal.unlink()
    commit(place.directory / "repo", {"notes.txt": b"Other files, so that no pass is remembered"})
    goal = sed("test -e own.txt && touch again.txt; touch own.txt")
    job_id = fleet.submit(place.job(goal, check=check, workspace=f"later-{signal.name}"))
    until(lambda: job_id in waiting_gates, "the gate has checked the change")
    job = fleet.job(job_id)
    assert (preflight_of(job), job.tally.changes) == (None, 0)
    return job_id


def test_after_an_earlier_pass_the_gate_checks_beside_the_trial_run(place, signal, waiting_gates):
    job_id = queue_early(place, signal, waiting_gates, "true")
    signal.touch()
    assert landed(place, place.fleet.ended(job_id)) == ["own.txt"]


def test_a_change_that_has_passed_early_stays_a_draft_after_a_bad_verdict(place, signal, waiting_gates):
    fleet = place.fleet
    job_id = queue_early(place, signal, waiting_gates, f"! grep -q broken {signal} || exit 127")
    signal.with_suffix(".new").write_text("broken")
    signal.with_suffix(".new").rename(signal)
    job = fleet.ended(job_id)
    assert job.reason.startswith("the agents are paused with their work kept")
    assert not job.tally.changes

    signal.write_text("")
    retried = fleet.ended(fleet.convoy("retry", job_id, "-o", "json").good().json()["job_id"])
    assert (landed(place, retried), retried.tally.turns) == (["own.txt"], {})


def test_a_changed_convoy_toml_replaces_a_check_that_can_t_start(place, signal):
    fleet = place.fleet
    settings = place.directory / "repo/convoy.toml"
    goal = sed("test -e own.txt && touch again.txt; touch own.txt")
    spec = place.job(goal, check=held(signal, "pytezt"))
    settings.write_text('check = "false"')
    git(settings.parent, "add", "convoy.toml")
    git(settings.parent, "commit", "-m", "Add settings")
    job_id = finish_early(fleet, spec)
    signal.touch()
    assert "Correct a command in convoy.toml" in fleet.convoy("watch", job_id).out
    job = fleet.ended(job_id)
    assert "check" in fleet.ask(lambda parts: plan_retry(parts, job)).given.names

    settings.write_text('check = "test -e convoy.toml"')
    retried = fleet.ended(fleet.convoy("retry", job_id, "-o", "json").good().json()["job_id"])
    assert (retried.spec.check, landed(place, retried)) == ("test -e convoy.toml", ["own.txt"])


def test_a_goal_supplies_what_prepare_lacks(place):
    fleet = place.fleet
    goals = (sed("echo pad > lock; cp ~/told ."),)
    spec = place.job(*goals, prepare="mkdir deps; cp lock deps", check="grep pad deps/lock")
    refusal = fleet.convoy("watch", fleet.submit(spec)).out
    assert "no agent was started, because prepare failed" in refusal
    command = re.search(r"(?m)^then +convoy (retry .*)", refusal)[1]
    job = fleet.ended(fleet.convoy(*command.split(), "-o", "json").good().json()["job_id"])
    assert landed(place, job) == ["lock", "told"]
    assert re.search(
        r"(?s)Nothing is installed.*cannot stat", place.files(job.published.branch)["told"].decode()
    )


def test_the_agents_of_a_job_do_not_each_repeat_a_failing_install(place):
    job = place.fleet.ended(place.fleet.submit(place.job(*map(sed, "abcd"), prepare="sleep 1; false")))
    assert len(job.prepare_runs) <= 2
    assert not job.tally.turns
