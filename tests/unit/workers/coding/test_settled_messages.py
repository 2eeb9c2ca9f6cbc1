"""A program without a conversation does not get the requests again that it has done."""

import pytest

from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.workers.coding.turns.inbox import Inbox

MESSAGES = (
    UserMessage(number=1, text="In euros", question="Which currency?"),
    UserMessage(number=2, text="Use spaces", is_rule=True),
    UserMessage(number=3, text="Add a note", is_follow_up=True),
    UserMessage(number=4, text="Add a test", is_follow_up=True),
    UserMessage(number=5, text="A short one"),
)


@pytest.mark.parametrize(("delivered", "kept"), [(2, [1, 2, 3, 4, 5]), (3, [1, 2, 4, 5]), (5, [1, 2, 4, 5])])
def test_only_read_requests_before_the_latest_follow_up_are_left_out(delivered, kept):
    inbox = Inbox(MESSAGES, delivered=delivered)
    inbox.skip_settled()
    assert [message.number for message in inbox.unread] == kept
