"""Untrusted text stays readable, and can't steer a terminal."""

import pytest

from codeconvoy.orchestrator.actions.pull_requests.posts import visible_text
from codeconvoy.orchestrator.fleet.wording import plain


def test_spaces_of_any_width_are_kept_and_controls_are_escaped():
    spaced = "\u2009ECONNRESET\u2009 5\u00a0s\u3000"
    assert plain(spaced) == spaced
    assert plain("\x1b[2J\r\x85\u2028\u202e") == r"\x1b[2J\x0d\x85\x2028\x202e"


@pytest.mark.parametrize(
    "text", ["\u0645\u06cc\u200c\u0631\u0648\u0645", "API\u200c\u0647\u0627", "\u0647\u200d", "👩\u200d💻"]
)
def test_joiners_in_persian_words_and_in_emoji_are_ordinary_text(text):
    assert plain(text) == visible_text(text) == text


def test_a_joiner_that_shapes_nothing_is_still_exposed():
    assert plain("\u200cad\u200d\u200cmin é") == r"\x200cad\x200d\x200cmin é"
    assert visible_text("ad\u200dmin") == "admin"
    assert visible_text("é ad\u200dmin") == "é admin"
