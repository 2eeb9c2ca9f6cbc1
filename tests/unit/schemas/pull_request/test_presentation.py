"""Which title and labels a pull request gets if several jobs name them."""

import pytest

from codeconvoy.schemas.job_spec import PullRequestSpec, RetriedTask, Retry
from codeconvoy.schemas.pull_request.presentation import (
    with_presentation,
    without_inherited,
    without_published,
)
from codeconvoy.schemas.results import PullRequestLink
from tests.support.samples.ended_jobs import done_task, ended_job
from tests.support.worlds.job_world import spec

FIRST = spec(pull_request=PullRequestSpec(title="First", labels=("old",)))
WANTED = PullRequestSpec(title="First", labels=("new",))
NEW = PullRequestSpec(labels=("new",))
LINK = PullRequestLink(number=7)


def test_only_named_values_are_replaced():
    assert with_presentation(FIRST.pull_request, NEW) == WANTED


@pytest.mark.parametrize(
    ("own", "link", "left"),
    [
        (FIRST, LINK, NEW),
        (FIRST, None, WANTED),
        (FIRST, PullRequestLink(), WANTED),
        (FIRST, PullRequestLink(number=7, problem="refused"), WANTED),
        (spec(), LINK, WANTED),
    ],
)
def test_a_value_that_has_reached_the_forge_is_not_sent_again(own, link, left):
    assert without_published(WANTED, ended_job(own, link=link)) == left


@pytest.mark.parametrize(
    ("retry", "left"),
    [
        (Retry(), WANTED),
        (Retry(job="job"), NEW),
        (Retry(tasks=(RetriedTask(index=0), RetriedTask(index=1, continues=("task",)))), NEW),
    ],
)
def test_a_job_inherits_only_from_the_job_that_it_continues(retry, left):
    earlier = ended_job(FIRST, [done_task("task")], link=LINK)
    assert without_inherited(WANTED, ended_job(spec(retry=retry), job_id="later"), [earlier]) == left
