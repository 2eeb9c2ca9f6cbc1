"""The jobs of a group wait for a forge's rate limit, and send no request meanwhile."""

import pytest

from codeconvoy.schemas.errors import Paused, Unavailable
from codeconvoy.workers.git.forge.api import SERVICE
from codeconvoy.workers.tasks.git_work.forge_pause import ForgePause


def test_a_rate_limit_pauses_all_requests_until_its_end_and_an_outage_pauses_none():
    now = 0
    pause = ForgePause(lambda: now)
    with pytest.raises(Paused, match="used up"), pause.obeying():
        raise Unavailable(SERVICE, "it is used up", "Wait", retry_within=600)
    now = 599
    with pytest.raises(Paused), pause.obeying():
        pytest.fail("a request was sent")
    now = 600
    with pytest.raises(Unavailable, match="no answer") as raised, pause.obeying():
        raise Unavailable(SERVICE, "no answer", "Wait")
    assert raised.type is Unavailable
