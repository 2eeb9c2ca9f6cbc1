"""Untrusted text stays readable, and can't steer a terminal."""

from codeconvoy.orchestrator.fleet.wording import plain


def test_spaces_of_any_width_are_kept_and_controls_are_escaped():
    spaced = "\u2009ECONNRESET\u2009 5\u00a0s\u3000"
    assert plain(spaced) == spaced
    assert plain("\x1b[2J\r\x85\u2028\u202e") == r"\x1b[2J\x0d\x85\x2028\x202e"
