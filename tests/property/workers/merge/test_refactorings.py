"""After others have landed, an agent edits, moves, renames or regenerates: correctly, or from memory."""

from random import Random

import pytest

from tests.support.agents.refactorings import PROJECT, draw_goals
from tests.support.samples.concurrent_work import Meeting


@pytest.mark.extended
def test_nothing_is_lost_and_at_most_one_notice_in_twenty_is_needless():
    notices = []
    for seed in range(400):
        random = Random(seed)
        goals = draw_goals(random, random.randint(2, 5))
        states = [PROJECT]
        for goal in goals[:-1]:
            states.append(states[-1] | goal.apply(states[-1]))
        for name, files in {"right": states[-1], "careless": random.choice(states[:-1])}.items():
            meeting = Meeting(*states, goals[-1].apply(files))
            if meeting.questions:
                notices.append(name)
            else:
                assert [goal for goal in goals if not goal.is_done(meeting.files)] == [], seed
            assert not meeting.is_altered, seed
    assert 20 * notices.count("right") < len(notices)
