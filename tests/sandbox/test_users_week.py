"""A user's week in random order: jobs, git, and all ways to join the two. A model and plain git judge it.

A failed seed prints its steps. The seed decides these, but not the order in which a job's goals land.
For more seeds: WEEKS=300 pytest tests/sandbox/test_users_week.py
"""

import os
from random import Random

import pytest

from codeconvoy.orchestrator.hosting.local.data_directory import create_data
from tests.support.extended import rotated
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import repository
from tests.support.seeds import seeds
from tests.support.week.agent import WeekAgent
from tests.support.week.convoy_steps import ConvoyUser
from tests.support.week.git_steps import GitUser
from tests.support.week.model import FILES, State, marks_in
from tests.support.worlds.goal_jobs import goal_jobs

WEEKS = int(os.environ.get("WEEKS", "20"))
STEPS = 5
"""Each has one or two actions, so that commands also meet a result whose advice nobody has followed."""


def choose_action(user, convoy):
    result = user.result
    removals = [user.revert, user.reset, user.delete_work, user.tidy]
    if (result.marks(State.SQUASHED) or result.marks(State.APPLIED)) and user.random.random() < 0.35:
        return user.random.choice(removals)
    if result.marks(State.DROPPED) and user.random.random() < 0.3:
        return convoy.restore
    if not result.goals:
        return user.random.choice([convoy.run, convoy.run, convoy.run_while_committing])
    if not result.pending:
        return user.random.choice([convoy.run, convoy.run, convoy.run_while_committing, convoy.tell])
    kinds = [
        [user.conflict, user.rename_function, user.rename_folder, user.edit_settings, user.break_test],
        [
            user.commit,
            user.amend,
            user.rebase,
            user.reset,
            user.revert,
            user.conflict_and_rename,
            user.rename_function,
            user.break_test,
        ],
        [user.cherry_pick, convoy.apply_alone, user.merge, user.squash, convoy.undo, convoy.undo],
        [user.switch, user.rename_branch, user.change_worktree, user.leave_uncommitted, user.clean],
        [convoy.run, convoy.run_while_committing, convoy.run_detached, convoy.tell, convoy.update],
    ]
    return user.random.choice(user.random.choice(kinds))


def take_step(user, convoy):
    for number in range(user.random.randint(1, 2)):
        if number:
            convoy.status()
        action = choose_action(user, convoy)
        print(action.__name__)
        if action.__self__ is user:
            user.save()
            action()
            user.result.follow_git(user.history(), marks_in(user.git("log", "--format=%B")))
        else:
            action()
    convoy.follow_advice(to_the_end=user.random.random() < (0.5 if user.uncommitted else 0.15))


def take_steps(user, convoy):
    for _ in range(STEPS):
        take_step(user, convoy)


def choose_among_goals(user, convoy):
    """Make each kind of choice among goals that share files, which few random weeks would do."""
    convoy.run(("note", "wire"), least=4, most=4)
    actions = [convoy.undo, convoy.restore, convoy.apply_alone, user.conflict_and_rename]
    for action in (convoy.undo, *user.random.sample(actions, len(actions))):
        print(action.__name__)
        action()
        convoy.status()


def play_week(directory, seed, play=take_steps):
    repo = repository(directory / "shop", {path: text.encode() for path, text in FILES.items()})
    create_data(repo / ".convoy")
    log = repo / ".convoy" / "log"  # stands for the broker's files, since this fleet is in memory
    log.touch()
    user = GitUser(repo, Random(seed))
    user.commit()
    agent = WeekAgent()
    with goal_jobs(repo, agent, "") as jobs:
        convoy = ConvoyUser(user, jobs, agent)
        play(user, convoy)
        assert log.exists()
        convoy.follow_advice(to_the_end=True)
        user.save()
        user.switch()
        convoy.follow_advice(to_the_end=True)


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(WEEKS), 2, once_failed=[10]))
def test_a_week(tmp_path, monkeypatch, seed):
    run_checks_on_host(monkeypatch)
    play_week(tmp_path, seed)


@pytest.mark.seeded
@pytest.mark.parametrize("seed", rotated(seeds(WEEKS // 2), 1))
def test_a_week_of_choices(tmp_path, monkeypatch, seed):
    run_checks_on_host(monkeypatch)
    play_week(tmp_path, seed, choose_among_goals)


def test_a_week_in_the_sandbox(tmp_path):
    play_week(tmp_path, 5)
