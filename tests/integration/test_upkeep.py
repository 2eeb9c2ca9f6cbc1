"""A standing fleet looks after pull requests, with a real Gitea, the real Claude Code, and no terminal.

The rules are tested in memory. This is one journey through them, during which processes are killed.
"""

import pytest

from tests.support.models.agent_model import last_result, prompts_in
from tests.support.processes.fleets import until
from tests.support.processes.upkeep_world import API, KILLED, upkeep_world
from tests.support.samples.git_repos import git
from tests.support.servers.gitea_runner import CHECK_NAME, CLEAN_UP

pytestmark = [pytest.mark.agents, pytest.mark.gitea]

PAGING = "Add paging\nRUN echo 10 > page.conf; echo paging >> flags.txt; python3 check.py"


@pytest.fixture
def world(kafka, redis_url, prefix, tmp_path, monkeypatch):
    with upkeep_world(kafka, redis_url, prefix, tmp_path) as started:
        # The audit runs in this process, and reads the private repository.
        monkeypatch.setenv("GIT_CONFIG_GLOBAL", started.fleet.environment["GIT_CONFIG_GLOBAL"])
        yield started


def test_each_cause_gets_one_fix_and_one_reply_while_processes_are_killed(world):
    (world.service / "page.conf").write_text("50")
    paging = world.submit("paging", PAGING)
    assert "the server is out of reach" in last_result(world.model.turns[0])
    green = [a_late_red_check_is_fixed(world, paging)]
    green.append(a_colleague_pushes_while_the_base_is_red(world, paging))
    green.append(a_conflict_is_resolved(world, paging, green[-1]))
    green.append(a_comment_is_answered(world, paging, green[-1]))
    until(lambda: world.bob.request("POST", f"{paging.api}/merge", Do="merge").is_success, "Bob merges")
    paging.hears("merged")
    assert {one["commit"] for one in paging.states if one["state"] == "green"} == set(green)
    assert {world.runner.results[commit] for commit in green} == {"SUCCESS"}
    assert "needs_person" not in {one["state"] for one in paging.states}

    goal = "Add a limit\nRUN echo 9 > limit.conf"
    limit = world.submit("limit", goal, checks=[CHECK_NAME, "scan"], deadline_seconds=1)
    checks_without_a_verdict_are_named(world, limit)
    a_flaky_check_costs_one_fix(world, limit)
    world.bob("PATCH", limit.api, state="closed")
    limit.hears("closed")

    assert (len(paging.replies()), len(limit.replies())) == (2, 1)
    assert len(world.model.turns) == 6, "two goals, two red checks, a conflict and a comment"
    assert len(world.server.asked) == 11, "all but the flaky check's turn have run one command"
    assert len(world.bob("GET", f"{API}/pulls?state=all")) == 2
    assert "HTTP Request" not in world.fleet["git"].log()
    report = world.fleet.audit()
    assert report.clean, report.as_json()


def a_late_red_check_is_fixed(world, pull):
    pull.shows(f"{CHECK_NAME} is running", with_ci=False)
    assert pull.is_draft()
    asked = len(world.server.asked)
    with world.model_held():
        pull.wait(lambda: len(world.server.asked) > asked, "the fix has begun")
        world.restart(*KILLED)
        assert pull.is_draft()
    fixed = pull.hears("green")
    assert (pull.states[0]["state"], pull.states[0]["commit"]) == ("waiting_for_ci", pull.first_commit)
    _, fix = map(prompts_in, world.model.turns)
    assert "page.conf:1: the server wants 50" in fix
    assert CLEAN_UP not in fix
    assert f"whole log of {CHECK_NAME}.txt -> /" in fix
    assert pull.file("page.conf") == "50"
    assert not pull.is_draft()
    [reply] = pull.replies()
    assert f"pushed with {fixed}" in reply
    return fixed


def a_colleague_pushes_while_the_base_is_red(world, pull):
    asked = len(world.server.asked)
    (world.service / "version.conf").write_text("2")
    assert world.ci_result(world.push("main", {"other.txt": b"other\n"})) == "FAILURE"
    pushed = world.push(pull.branch, {"bob.txt": b"mine\n"})
    pull.hears("waiting_for_ci", on=pushed)
    pull.shows(f"main fails {CHECK_NAME} too")
    world.push("main", {"version.conf": b"2\n"})
    world.restart("projector")
    updated = pull.hears("green", after=pushed)
    assert (pull.file("version.conf"), pull.file("bob.txt")) == ("2", "mine")
    assert git(world.clone, "merge-base", pushed, updated) == pushed
    assert len(world.server.asked) == asked
    return updated


def a_conflict_is_resolved(world, pull, head):
    asked = len(world.server.asked)
    with world.model_held():
        world.push("main", {"flags.txt": b"start\npaging=off\n"})  # other insertions would be merged
        pull.wait(lambda: len(world.server.asked) > asked, "the agent has the conflict")
        world.restart("orchestrator")
    pull.shows(f"{CHECK_NAME} is running", with_ci=False)
    assert not pull.is_draft(), "an update leaves it ready"
    resolved = pull.hears("green", after=head)
    assert sorted(pull.file("flags.txt").split()) == ["paging", "paging=off", "start"]
    assert len(world.model.turns) == 3
    return resolved


def a_comment_is_answered(world, pull, head):
    comment = {"path": "page.conf", "new_position": 1, "body": "Explain it\nRUN echo rows >> page.md"}
    world.bob("POST", f"{pull.api}/reviews", event="COMMENT", comments=[comment], commit_id=head)
    pull.wait(lambda: len(pull.replies()) > 1, "the comment has a reply", with_ci=False)
    world.restart("git")
    answered = pull.hears("green", after=head)
    assert pull.file("page.md") == "rows"
    assert f"pushed with {answered}" in pull.replies()[-1]
    assert len(world.model.turns) == 4
    return answered


def checks_without_a_verdict_are_named(world, pull):
    asked = len(world.server.asked)
    world.runner.cancels = True
    pull.hears("needs_person", saying=f"no verdict: scan is missing, {CHECK_NAME} is cancelled")
    world.runner.cancels = False
    assert (len(world.server.asked), pull.replies()) == (asked, [])


def a_flaky_check_costs_one_fix(world, pull):
    head = pull.first_commit
    world.runner.press_rerun(head)
    pull.hears("needs_person", on=head, saying="its fix has changed nothing")
    assert "the server is not ready" in prompts_in(world.model.turns[-1])
    [reply] = pull.replies()
    assert "has changed nothing" in reply

    (world.service / "limit.conf").write_text("9")
    world.runner.press_rerun(head)
    pull.hears("needs_person", saying="no verdict: scan is missing.")
    assert pull.is_draft()
    world.bob("POST", f"{API}/statuses/{head}", context="scan", state="success")
    pull.hears("green", on=head)
    assert not pull.is_draft()
