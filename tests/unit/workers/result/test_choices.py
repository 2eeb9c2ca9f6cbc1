"""Any goal can be dropped, restored or applied alone. The judge writes the kept goals without a merge."""

import asyncio
import random
from contextlib import nullcontext
from functools import partial, reduce
from itertools import combinations
from unittest.mock import AsyncMock, Mock

import pytest
import typer

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.actions.applying.merge_check import GoalRefused
from codeconvoy.orchestrator.actions.publishing import undo as undoing
from codeconvoy.orchestrator.actions.publishing.choices import GoalNeeded
from codeconvoy.orchestrator.actions.publishing.publish import publish_work_of
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.ui.board.actions import adapt_goal
from codeconvoy.orchestrator.ui.cli.commands import result as apply_command
from codeconvoy.orchestrator.ui.cli.commands import undo as undo_command
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.workers.tasks.proposal_writer import wait_for
from tests.support.extended import rotated
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.samples.summaries import status_screen
from tests.support.seeds import seeds
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = pytest.mark.slow

FILES = {
    "CHANGELOG.md": "# Changelog\n\n## Unreleased\n\n### Fixed\n- A crash\n",
    "shop.py": 'import abc\n\nROUTES = [\n    "base",\n]\n\n\ndef base():\n    return abc\n',
    "names": "names:\n",
}
NAMES = ("csv", "json", "math", "time")
SUBSETS = [" ".join(kept) for size in (2, 1, 3, 4) for kept in combinations(NAMES, size)]


def add_feature(files, name):
    log = files["CHANGELOG.md"]
    if "### Added" not in log:
        log = log.replace("### Fixed", "### Added\n\n### Fixed")
    module = files["shop.py"].replace("\nROUTES", f"import {name}\n\nROUTES")
    module = module.replace("]\n", f'    "use_{name}",\n]\n')
    return {
        "CHANGELOG.md": log.replace("\n### Fixed", f"- Use {name}\n\n### Fixed"),
        "shop.py": f"{module}\n\ndef use_{name}():\n    return {name}\n",
    }


def with_features(names):
    return FILES | reduce(add_feature, sorted(names), FILES)


def agent(task, request, files):
    """`migrate X` names the migration before it, and `sign X` edits the same line as the others."""
    verb, _, name = request.rpartition(" ")
    if verb == "migrate":
        earlier = [path for path in files if path.endswith(".sql") and path != f"{name}.sql"]
        return {f"{name}.sql": max(earlier, default="names")}
    if verb == "note and migrate":
        return agent(task, f"note {name}", files) | agent(task, f"migrate {name}", files)
    if verb == "note":
        return {"CHANGELOG.md": add_feature(files, name)["CHANGELOG.md"]}
    if verb == "list":
        return {"names": f"{files['names']}{name}\n"}
    if verb == "sign":
        return {"names": files["names"].replace("\n", f" {name}\n")}
    return add_feature(files, name)


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    repo = repository(tmp_path / "shop", {path: text.encode() for path, text in FILES.items()})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    check = f"echo >> {tmp_path}/runs; cat /dev/null $(find . -name '*.sql' -exec grep -h . {{}} +)"
    with goal_jobs(repo, agent, check) as running:
        yield running


def run_in_order(jobs, *goals, **fields):
    return [goal_ids(jobs.run(goal, **fields))[goal] for goal in goals]


def count_runs(jobs):
    return len((jobs.repo.parent / "runs").read_text())


def status(jobs):
    return jobs.wait(read_inbox(jobs.fleet, jobs.repo))


def states(jobs):
    return [goal.status.value for goal in status(jobs).history]


def history(jobs):
    return git(jobs.repo, "log", "--reverse", "--format=%s").splitlines()[1:]


def follow_advice(jobs):
    if status(jobs).next_step.kind == "update":
        assert jobs.update(status(jobs).job_to_update).status == "succeeded"
    assert status(jobs).next_step.kind == "apply"
    jobs.apply_as_advised(leaves_conflicts=False)


def steer(jobs):
    return Steering(jobs.fleet, Settings(cache=jobs.fleet.cache), lambda note: None)


def put_first_on_board(jobs, goal_id):
    """Return the job that the board would start."""
    job = status(jobs).job
    control = Mock(steering=lambda _: steer(jobs), steer=lambda action: action(steer(jobs)))
    visit = Mock(control=control, job=AsyncMock(return_value=job))
    visit.task = AsyncMock(return_value=(job, job.tasks[goal_id]))
    jobs.wait(adapt_goal(visit, None))
    return visit.options.check_job.call_args.args[0]


def take_back(jobs, goal_id):
    if successor := jobs.wait(steer(jobs).retry(goal_id)).successor:
        assert jobs.finish(successor).status == "succeeded"


@pytest.mark.seeded
@pytest.mark.parametrize("way", ["drop the others", "apply each"])
@pytest.mark.parametrize("subset", rotated(SUBSETS, 2, once_failed=["time"]))
def test_any_goals_are_kept_without_a_model_and_with_one_check_for_each_choice(jobs, subset, way):
    kept = subset.split()
    goals = dict(zip(NAMES, run_in_order(jobs, *NAMES), strict=True))
    order = random.Random(f"{subset} {seeds(1)}").sample(NAMES, len(NAMES))
    runs = count_runs(jobs)
    if way == "apply each":
        chosen = [name for name in order if name in kept]
        for name in chosen:
            jobs.apply(goals[name])
        assert history(jobs) == chosen
        assert states(jobs) == ["applied" if name in kept else "ready" for name in NAMES]
    else:
        chosen = [name for name in order if name not in kept]
        for name in chosen:
            jobs.undo(goals[name])
        jobs.apply()
        assert history(jobs) == kept
    assert texts_of(jobs.repo, "HEAD") == with_features(kept)
    patches = git(jobs.repo, "log", "--patch", "--format=")
    assert [name for name in NAMES if name in patches] == kept
    assert count_runs(jobs) - runs <= len(chosen)

    if way == "apply each":
        jobs.apply()
        assert texts_of(jobs.repo, "HEAD") == with_features(NAMES)
        assert tuple(sorted(history(jobs))) == NAMES
    assert len(jobs.rounds) == len(NAMES)


@pytest.mark.smoke
def test_one_goal_is_dropped_one_is_applied_and_a_later_job_keeps_the_third(jobs):
    csv, _, math = run_in_order(jobs, "csv", "json", "math")
    jobs.undo(csv)
    with pytest.raises(BadInput, match=f"convoy retry {csv[:8]}"):
        jobs.apply(csv)
    jobs.apply(math)
    assert jobs.apply(math).outcome == "already_applied"
    assert texts_of(jobs.repo, "HEAD") == with_features(["math"])
    jobs.run("time")
    jobs.apply()
    assert history(jobs) == ["math", "json", "time"]
    assert "csv" not in git(jobs.repo, "log", "--patch")
    assert len(jobs.rounds) == 4


def test_a_goal_is_dropped_after_its_neighbour_was_applied_alone(jobs):
    csv, _, math = run_in_order(jobs, "csv", "json", "math")
    jobs.apply(math)
    jobs.undo(csv)
    jobs.apply()
    assert texts_of(jobs.repo, "HEAD") == with_features(["json", "math"])
    assert states(jobs) == ["dropped", "applied", "applied"]


def edited_lines(patch):
    return [line for line in patch.splitlines() if line.startswith(("+", "-"))]


@pytest.mark.parametrize("is_last_dropped", [False, True])
def test_the_diff_lacks_a_goal_that_was_applied_from_between_its_neighbours(jobs, is_last_dropped):
    _, json, _, time = run_in_order(jobs, *NAMES)
    jobs.apply(json)
    if is_last_dropped:
        jobs.undo(time)
    diff = jobs.wait(read_diff(jobs.fleet, None, jobs.repo))
    jobs.apply(squash=True)
    assert edited_lines(diff.patch.decode()) == edited_lines(git(jobs.repo, "diff", "HEAD~"))
    assert not any("work of others" in note for note in diff.notes)


def test_the_diff_lacks_a_dropped_goal_whose_later_neighbour_was_applied_alone(jobs):
    csv, json, *_ = run_in_order(jobs, "note csv", "note json", "note math", "sign time")
    commit(jobs.repo, {"names": b"names: ann\n"})
    jobs.update(status(jobs).job_to_update)
    jobs.apply(json)
    jobs.undo(csv)
    diff = jobs.wait(read_diff(jobs.fleet, None, jobs.repo))
    assert [line for line in edited_lines(diff.patch.decode()) if "Use" in line] == ["+- Use math"]
    jobs.apply(squash=True)
    assert edited_lines(diff.patch.decode()) == edited_lines(git(jobs.repo, "diff", "HEAD~"))


@pytest.mark.parametrize(("verb", "is_mixed"), [("note", False), ("sign", True)])
def test_a_goals_diff_has_a_neighbours_work_only_if_they_share_a_line(jobs, verb, is_mixed):
    csv, _ = run_in_order(jobs, f"{verb} csv", f"{verb} json")
    jobs.tell(csv, f"{verb} math")
    diff = jobs.wait(read_diff(jobs.fleet, csv, jobs.repo))
    edits = "".join(edited_lines(diff.patch.decode()))
    assert [name in edits for name in ("csv", "json", "math")] == [True, is_mixed, True]
    assert any("work of others" in note for note in diff.notes) is is_mixed


def test_a_union_merge_brings_no_line_of_a_neighbour(jobs):
    commit(jobs.repo, {".gitattributes": b"CHANGELOG.md merge=union\n"})
    _, json = run_in_order(jobs, "csv", "json")
    jobs.apply(json, squash=True)
    assert "csv" not in git(jobs.repo, "log", "--patch")
    assert states(jobs) == ["ready", "applied"]


def test_a_goal_is_applied_beside_the_users_own_line_and_later_its_follow_up(jobs):
    _, json = run_in_order(jobs, "csv", "json")
    commit(jobs.repo, {"CHANGELOG.md": with_features(["array"])["CHANGELOG.md"].encode()}, "array")
    jobs.apply(json)
    jobs.tell(json, "time")
    jobs.apply(json)
    assert history(jobs) == ["array", "json", "time"]
    assert states(jobs) == ["ready", "applied"]


def test_rules_that_need_a_check_are_not_used_without_one(jobs):
    csv, json = run_in_order(jobs, "csv", "json", check="")
    with pytest.raises(BadInput, match="other pending work"):
        jobs.apply(json)
    with pytest.raises(GoalNeeded):
        jobs.undo(csv)


def test_goals_are_chosen_while_another_agent_works(jobs):
    csv, json, _ = run_in_order(jobs, "csv", "json", "math")
    jobs.wait(jobs.memory.pause.acquire())
    running = jobs.submit(jobs.spec("time"))

    async def is_at_work():
        job = await jobs.fleet.jobs().job(running)
        return job if job and job.units else None

    assert jobs.wait(wait_for(is_at_work, WAIT_SECONDS))
    jobs.apply(json)
    jobs.undo(csv)
    jobs.memory.pause.release()
    assert jobs.wait(jobs.memory.end_of(running)).status == "succeeded"
    jobs.apply()
    assert texts_of(jobs.repo, "HEAD") == with_features(["json", "math", "time"])
    assert len(jobs.rounds) == 4


def test_two_goals_are_dropped_at_once(jobs):
    csv, json, _ = run_in_order(jobs, "csv", "json", "math")

    async def drop_both():
        await asyncio.gather(steer(jobs).undo(csv), steer(jobs).undo(json))

    jobs.wait(drop_both())
    jobs.apply()
    assert texts_of(jobs.repo, "HEAD") == with_features(["math"])


@pytest.mark.parametrize("verb", ["migrate", "sign"])
def test_without_consent_a_needed_goal_stays_and_nothing_is_paid(jobs, verb):
    first, second = run_in_order(jobs, f"{verb} a", f"{verb} b")
    with pytest.raises(GoalNeeded) as refused:
        jobs.undo(first)
    if verb == "migrate":  # the check refuses this one
        (saved,) = jobs.fleet.cache.glob("failures/*")
        assert str(saved) in refused.value.reason
        assert "a.sql" in saved.read_text()
    with pytest.raises(BadInput, match="Nothing was changed"):
        jobs.apply(second)
    assert states(jobs) == ["ready", "ready"]
    assert status(jobs).next_step.kind == "apply"
    assert history(jobs) == []
    assert len(jobs.rounds) == 2


@pytest.mark.parametrize("fields", [{}, {"workspace": "named"}], ids=["chosen", "named"])
@pytest.mark.parametrize(
    ("verb", "edit"), [("migrate", {"b.sql": "names"}), ("sign", {"names": "names: b\n"})]
)
def test_only_the_agent_whose_goal_needs_a_dropped_one_adapts_it(jobs, verb, edit, fields):
    first, _, _ = run_in_order(jobs, f"{verb} a", "csv", f"{verb} b", **fields)
    with pytest.raises(GoalNeeded):
        jobs.undo(first, keeps_drop=True)
    follow_advice(jobs)
    assert texts_of(jobs.repo, "HEAD") == with_features(["csv"]) | edit
    assert f"{verb} a" not in git(jobs.repo, "log")
    assert states(jobs) == ["dropped", "applied", "applied"]
    [adapting] = jobs.rounds[3:]
    assert f"* {verb} a" in adapting.feedback[-1]
    assert jobs.audit().clean
    with pytest.raises(BadInput, match="convoy tell" if fields else "convoy retry"):
        jobs.apply(first)
    if not fields:
        take_back(jobs, first)
        jobs.apply()
        assert history(jobs)[-1] == f"{verb} a"


@pytest.mark.parametrize(("verb", "turns"), [("migrate", 1), ("sign", 2)])
def test_a_goal_that_needs_an_earlier_one_is_adapted_and_applied_before_it(jobs, verb, turns):
    _, second = run_in_order(jobs, f"{verb} a", f"{verb} b")
    with pytest.raises(GoalRefused, match=f"“{verb} a”"):
        jobs.apply(second)
    assert jobs.finish(put_first_on_board(jobs, second)).status == "succeeded"
    assert f"* {verb} a" in jobs.rounds[2].feedback[-1]
    jobs.apply(second)
    assert states(jobs) == ["ready", "applied"]
    jobs.apply()
    assert history(jobs) == [f"{verb} b", f"{verb} a"]
    assert len(jobs.rounds) == 2 + turns


@pytest.mark.parametrize(
    ("answer", "error", "expected", "turns"),
    [
        ("Adapt", None, ["dropped", "ready"], 1),
        ("d", None, ["dropped", "dropped"], 0),
        ("k", typer.Exit, ["ready", "ready"], 0),
        (typer.Abort, typer.Exit, ["ready", "ready"], 0),
        ("a script", GoalNeeded, ["ready", "ready"], 0),
        ("a script with consent", None, ["dropped", "ready"], 1),
    ],
)
def test_the_command_asks_what_becomes_of_a_needed_goal(jobs, monkeypatch, answer, error, expected, turns):
    first, second = run_in_order(jobs, "sign a", "sign b", check="")
    monkeypatch.chdir(jobs.repo)
    monkeypatch.setattr(typer, "prompt", Mock(side_effect=["what?", answer, second]))
    monkeypatch.setattr(undo_command, "is_attended", lambda: "script" not in str(answer))
    monkeypatch.setattr(undo_command, "with_fleet", lambda work, **_: jobs.wait(work(jobs.fleet)))
    monkeypatch.setattr(undo_command, "terminal_control", lambda: Mock(steering=lambda _: steer(jobs)))
    monkeypatch.setattr(undo_command, "run_update", lambda *_: jobs.update(status(jobs).job))
    with pytest.raises(error) if error else nullcontext():
        undo_command.undo_job(first, adapt="consent" in str(answer))
    if answer == "d":
        assert typer.prompt.call_args.args[1] == second[:8]
    assert states(jobs) == expected
    assert status(jobs).next_step.kind != "update"
    assert len(jobs.rounds) == 2 + turns


def test_a_drop_ends_when_the_goals_that_need_it_go_too(jobs):
    first, second, third, _ = run_in_order(jobs, "sign a", "sign b", "sign c", "csv")
    for needed in (first, second):
        with pytest.raises(GoalNeeded):
            jobs.undo(needed, keeps_drop=True)
    jobs.undo(third)
    jobs.apply()
    assert history(jobs) == ["csv"]
    assert len(jobs.rounds) == 4


def test_a_drop_counts_from_its_start_even_if_its_command_dies(jobs, monkeypatch):
    async def die(*arguments, **options):
        raise Unavailable("git worker", "it is gone", "Start it")

    csv, _ = run_in_order(jobs, "csv", "json")
    first_job = status(jobs).views[0].job.job_id
    monkeypatch.setattr(undoing, "run_task", die)
    with pytest.raises(Unavailable):
        jobs.undo(csv)
    assert states(jobs) == ["dropped", "ready"]
    for wanted in (None, csv, first_job):
        with pytest.raises(BadInput, match="dropped"):
            jobs.apply(wanted)
    with pytest.raises(BadInput, match="dropped"):
        jobs.wait(publish_work_of(jobs.fleet, status(jobs).job, PullRequestSpec()))
    follow_advice(jobs)
    assert texts_of(jobs.repo, "HEAD") == with_features(["json"])
    assert len(jobs.rounds) == 2


def test_the_last_goal_of_a_named_workspace_is_not_restored(jobs):
    [csv] = run_in_order(jobs, "csv", workspace="named")
    jobs.undo(csv)
    assert not status(jobs).can_restore(status(jobs).history[0])
    for command in (jobs.apply, partial(take_back, jobs)):
        with pytest.raises(BadInput, match="convoy tell"):
            command(csv)
    assert states(jobs) == ["dropped"]


@pytest.mark.parametrize(
    ("names", "fields"), [(["csv"], {}), (["csv", "json"], {}), (["csv", "json"], {"workspace": "named"})]
)
def test_a_drop_is_taken_back_without_a_model(jobs, names, fields):
    csv, *_ = run_in_order(jobs, *names, **fields)
    jobs.undo(jobs.tell(csv, "migrate a").job_id)
    for _ in range(2):
        jobs.undo(csv)
        assert states(jobs)[0] == "dropped"
        take_back(jobs, csv)
        assert set(states(jobs)) == {"ready"}
        assert all(goal.has_succeeded for goal in status(jobs).goals)
    jobs.apply_as_advised()
    assert texts_of(jobs.repo, "HEAD") == with_features(names)
    assert len(jobs.rounds) == len(names) + 1


def test_an_open_drop_is_taken_back_without_a_job(jobs):
    first, _ = run_in_order(jobs, "sign a", "sign b")
    with pytest.raises(GoalNeeded):
        jobs.undo(first, keeps_drop=True)
    take_back(jobs, first)
    assert len(status(jobs).views) == 2
    jobs.apply()
    assert history(jobs) == ["sign a", "sign b"]


def test_several_drops_are_taken_back_after_updates(jobs):
    csv, json, _ = run_in_order(jobs, "csv", "json", "math")
    jobs.undo(csv)
    jobs.update(status(jobs).job)
    jobs.undo(json)
    for goal_id in (json, csv):
        lines = status_screen(status(jobs), 0, 80, 24)
        assert any(f"convoy retry {goal_id[:8]}" in line.plain for line in lines)
        take_back(jobs, goal_id)
    jobs.apply()
    assert history(jobs) == ["json", "math", "csv"]
    assert len(jobs.rounds) == 3


def test_a_drop_is_taken_back_after_other_work_was_adapted_to_it(jobs):
    first, _ = run_in_order(jobs, "sign a", "sign b")
    with pytest.raises(GoalNeeded):
        jobs.undo(first, keeps_drop=True)
    jobs.update(status(jobs).job)
    take_back(jobs, first)
    jobs.apply()
    assert texts_of(jobs.repo, "HEAD")["names"] == "names: b a\n"


def test_after_its_result_is_applied_only_its_agent_brings_a_dropped_goal_back(jobs):
    csv, _ = run_in_order(jobs, "csv", "json")
    jobs.undo(csv)
    jobs.apply()
    with pytest.raises(BadInput, match="convoy tell"):
        take_back(jobs, csv)
    jobs.tell(csv, "csv")
    jobs.apply()
    assert history(jobs) == ["json", "csv"]


@pytest.mark.parametrize(
    ("count", "fields", "update_runs"),
    [(5, {}, 1), (5, {"workspace": "named"}, 2), pytest.param(20, {}, 2, marks=pytest.mark.journey)],
)
def test_goals_on_one_changelog_share_the_runs_of_the_check(jobs, count, fields, update_runs):
    def runs_of(action, wanted):
        before = count_runs(jobs)
        action(wanted)
        return count_runs(jobs) - before

    names = [f"n{number:02}" for number in range(count)]
    goals = run_in_order(jobs, *(f"note {name}" for name in names), **fields)
    assert runs_of(jobs.undo, goals[0]) == 1
    assert runs_of(jobs.apply, goals[2]) == 1
    log = add_feature(texts_of(jobs.repo, "HEAD"), "mine")["CHANGELOG.md"]
    commit(jobs.repo, {"CHANGELOG.md": log.encode()})
    assert runs_of(jobs.update, status(jobs).job) == update_runs
    assert runs_of(jobs.apply, status(jobs).job.job_id if fields else None) == 0
    lines = texts_of(jobs.repo, "HEAD")["CHANGELOG.md"].splitlines()
    assert sorted(lines) == sorted(with_features([*names[1:], "mine"])["CHANGELOG.md"].splitlines())
    assert len(jobs.rounds) == count
    assert jobs.audit().clean


def test_a_dropped_line_of_a_union_file_never_returns(jobs):
    commit(jobs.repo, {".gitattributes": b"names merge=union\n"})
    first, _, third, _ = run_in_order(jobs, "list a", "list b", "list c", "list d")
    jobs.undo(first)
    jobs.apply(third)
    assert texts_of(jobs.repo, "HEAD")["names"] == "names:\nc\n"
    jobs.update(status(jobs).job)
    jobs.apply()
    assert sorted(texts_of(jobs.repo, "HEAD")["names"].split()) == ["b", "c", "d", "names:"]
    assert len(jobs.rounds) == 4


def test_a_goal_of_a_named_workspace_is_not_advised_to_go_first(jobs):
    _, second = run_in_order(jobs, "sign a", "sign b", workspace="named", check="")
    with pytest.raises(GoalRefused) as refused:
        jobs.apply(second)
    assert "--adapt" not in refused.value.remedy
    with pytest.raises(BadInput, match="order"):
        jobs.wait(steer(jobs).put_first(second))


def test_a_refusal_names_a_carried_goal_by_its_own_id(jobs):
    first, second = run_in_order(jobs, "sign a", "sign b", check="")
    commit(jobs.repo, {"names": b"names: mine\n"})
    jobs.update(status(jobs).job)
    with pytest.raises(GoalNeeded, match=second[:8]):
        jobs.undo(first)


def test_adapt_is_refused_if_it_would_have_no_effect(jobs, monkeypatch):
    [csv] = run_in_order(jobs, "csv", check="")
    monkeypatch.chdir(jobs.repo)
    monkeypatch.setattr(apply_command, "stored_fleet", nullcontext)
    for module, command, option in (
        (undo_command, undo_command.undo_job, {"files": ["shop.py"]}),
        (apply_command, apply_command.apply_job, {"no_check": True}),
    ):
        monkeypatch.setattr(module, "with_fleet", lambda work, **_: jobs.wait(work(jobs.fleet)))
        for wanted, options in ((None, {}), (status(jobs).job.job_id, {}), (csv, option)):
            with pytest.raises(BadInput, match=r"^--adapt"):
                command(wanted, adapt=True, **options)
    assert states(jobs) == ["ready"]


def test_among_goals_that_are_checked_together_only_the_failing_one_goes_to_its_agent(jobs):
    kept = ["note csv", "note and migrate json", "note math", "note time"]
    first, *_ = run_in_order(jobs, "migrate a", *kept)
    with pytest.raises(GoalNeeded):
        jobs.undo(first, keeps_drop=True)
    follow_advice(jobs)
    assert history(jobs) == kept
    assert texts_of(jobs.repo, "HEAD")["CHANGELOG.md"] == with_features(NAMES)["CHANGELOG.md"]
    assert [task.goal for task in jobs.rounds[5:]] == [kept[1]]
    assert jobs.audit().clean


def test_a_restored_goal_that_was_applied_is_not_reverted_by_the_next_update(jobs):
    csv, *_ = run_in_order(jobs, "note csv", "sign a", check="")
    jobs.undo(csv)
    take_back(jobs, csv)
    jobs.apply(csv)
    commit(jobs.repo, {"names": b"names: mine\n"})
    follow_advice(jobs)
    assert "csv" in texts_of(jobs.repo, "HEAD")["CHANGELOG.md"]
