"""An agent that writes from memory never loses more than in a git worktree."""

import asyncio

import pytest

from tests.support.agents.careless_agents import KINDS, Story
from tests.support.agents.refactoring_agents import RefactoringStory
from tests.support.extended import rotated, sampled

pytestmark = pytest.mark.smoke


@pytest.mark.parametrize("kind", sampled(KINDS, 1))
@pytest.mark.parametrize("seed", rotated(range(20, 40), 1))
def test_every_line_that_git_keeps_is_on_the_branch_or_was_shown(tmp_path, seed, kind):
    story = Story(tmp_path, seed, overlay_files=seed % 2, kind=kind)
    asyncio.run(story.play())
    assert story.find_faults() == [], "\n".join(story.trace)


@pytest.mark.extended
@pytest.mark.parametrize("seed", rotated(range(30), 1))
def test_agents_that_refactor_lose_nothing_and_careful_ones_need_one_turn(tmp_path, seed):
    story = RefactoringStory(tmp_path, seed)
    asyncio.run(story.play())
    assert story.find_faults() == [], "\n".join(story.trace)
