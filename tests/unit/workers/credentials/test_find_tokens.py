"""Which texts in an agent's files count as tokens."""

import pytest

from codeconvoy.workers.credentials.redact import find_tokens

RANDOM = "Zk3q9XbW7tLm2VpR" * 3


@pytest.mark.parametrize("around", ["{}", 'KEY = "{}"\n', '{{"text": "line\\n{}\\n"}}', "\xff\0{}\0"])
@pytest.mark.parametrize(
    "token",
    [
        f"ghp_{RANDOM}",
        f"ghs_1234567_eyJ{RANDOM}.eyJ{RANDOM}.a-b_{RANDOM}",
        f"sk-ant-{RANDOM}",
        "AKIA" + "Q7" * 8,
        f"-----BEGIN PRIVATE KEY-----\n{RANDOM}",
    ],
)
def test_a_token_is_found_wherever_it_is(token, around):
    [found] = find_tokens(around.format(token).encode("latin-1"))
    assert found.startswith(token.encode())


@pytest.mark.parametrize(
    "text",
    [
        "ghs_hazard_statements.codes_of_revision_10_by_class",
        "AKIAIOSFODNN7EXAMPLE",
        "ghp_" + "x" * 36,
        f"sk_test_{RANDOM}",
        "<div class='sk-toggleable-label-arrow-2'>",
        "SLACK_BOT_TOKEN=xoxb-your-bot-token",
        "SLACK_APP_TOKEN=xapp-1-YOUR-APP-TOKEN",
        "SG.your_sendgrid_key_id.your_sendgrid_secret",
        "https://news.test/sk-hynix-q3-2024-earnings-hbm3e-record",
        f"password = '{RANDOM}'",
        "postgres://shop:secret@localhost/shop",
    ],
)
def test_examples_and_the_values_of_tests_are_no_tokens(text):
    assert not list(find_tokens(text.encode()))


@pytest.mark.parametrize(
    "token", ["AKIA" + "QZVKWJRT" * 2, "hf_" + "qzVKwjRT" * 4, "xoxb-" + "2048316759-test-" + RANDOM[:24]]
)
def test_a_token_that_happens_to_have_letters_alone_or_a_word_is_found(token):
    assert list(find_tokens(token.encode())) == [token.encode()]
