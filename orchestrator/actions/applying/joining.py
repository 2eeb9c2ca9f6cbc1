"""Groups the commits of a result, so that a goal and its follow-ups reach the user's branch as one commit.

A follow-up moves up to its goal, as in `git rebase --autosquash`. It stays in its place if it edits lines of
a commit that lies between. Commits that the user's branch has already are never rewritten.
"""

from collections.abc import Sequence
from itertools import chain

import pygit2

from codeconvoy.orchestrator.actions.project.merging import MergeTarget
from codeconvoy.orchestrator.views.results.job_result import JobChanges
from codeconvoy.schemas.job.steering.follow_up import is_replaceable
from codeconvoy.workers.git.rebase.commits import can_precede
from codeconvoy.workers.git.source import Local, locate
from codeconvoy.workers.result.comparison import change_of
from codeconvoy.workers.result.goals import authors_of_changes

MAX_COMMITS = 200
"""A longer result is merged as it is, since each copy takes a merge of whole trees, and maybe a signature."""


def group_by_goal(
    changes: JobChanges, target: MergeTarget, commits: Sequence[pygit2.Commit]
) -> list[list[pygit2.Commit]]:
    """Split a result's commits into groups, each of which becomes one commit on the user's branch.

    For example, goal A, goal B and a follow-up of A give [[A, follow-up], [B]]. If the commits must not be
    rewritten, as when they were pushed, each is a group of its own.
    """
    view = changes.workspace
    assert view is not None, "the job has changes"
    jobs = [*changes.attempts, *changes.neighbours, *changes.jobs]
    # If the commits live on elsewhere, a later merge would meet their edits twice.
    is_pushed = view.has_pull_request or not isinstance(locate(view.base.repository), Local)
    is_shared = is_pushed or not is_replaceable(changes.latest, jobs)
    if is_shared or not 1 < len(commits) <= MAX_COMMITS or not target.may_replace(commits):
        return [[commit] for commit in commits]
    authors = authors_of_changes(jobs)
    goal_ids = {
        one.number: authors[one.task_id].task.goal_id for one in changes.changes if one.task_id in authors
    }
    groups: list[list[pygit2.Commit]] = []
    places: dict[str, int] = {}
    for commit in commits:
        goal_id = goal_ids.get(change_of(view.name, commit), str(commit.id))
        place = places.get(goal_id)
        if place is not None and can_precede(target.repo, commit, list(chain(*groups[place + 1 :]))):
            groups[place].append(commit)
        else:
            places[goal_id] = len(groups)
            groups.append([commit])
    return groups
