"""An error's code counts in its field, and not in its message."""

import pytest

from codeconvoy.workers.llm.provider import Failure
from codeconvoy.workers.llm.providers.http_errors import status_failure

WRONG_KEY = {"code": 400, "details": [{"reason": "API_KEY_INVALID"}]}


@pytest.mark.parametrize(
    ("body", "failure"),
    [
        (WRONG_KEY, Failure.KEY),
        ({"error": WRONG_KEY}, Failure.KEY),
        ([{"error": WRONG_KEY}], Failure.KEY),
        ({"error": {"message": "Invalid enum value API_KEY_INVALID"}}, Failure.REJECTED),
    ],
)
def test_a_quoted_code_does_not_blame_the_key(body, failure):
    assert status_failure("gemini", 400, {}, body, "").failure is failure
