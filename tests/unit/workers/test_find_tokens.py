"""Which texts in an agent's files count as tokens."""

import pytest

from codeconvoy.workers.redact import find_tokens

RANDOM = "Zk3q9XbW7tLm2VpR" * 3


@pytest.mark.parametrize("around", ["{}", 'KEY = "{}"\n', '{{"text": "line\\n{}\\n"}}', "\xff\0{}\0"])
@pytest.mark.parametrize(
    "token",
    [f"ghp_{RANDOM}", f"sk-ant-{RANDOM}", "AKIA" + "Q7" * 8, f"-----BEGIN PRIVATE KEY-----\n{RANDOM}"],
)
def test_a_token_is_found_wherever_it_is(token, around):
    [found] = find_tokens(around.format(token).encode("latin-1"))
    assert found.startswith(token.encode())


@pytest.mark.parametrize(
    "text",
    [
        "AKIAIOSFODNN7EXAMPLE",
        "ghp_" + "x" * 36,
        f"sk_test_{RANDOM}",
        "<div class='sk-toggleable-label-arrow-2'>",
        f"password = '{RANDOM}'",
        "postgres://shop:secret@localhost/shop",
    ],
)
def test_examples_and_the_values_of_tests_are_no_tokens(text):
    assert not list(find_tokens(text.encode()))
