"""Which lines that look like conflict markers cost a coding agent a turn."""

import pytest

from codeconvoy.workers.coding.rounds.judgement import leaves_conflict

GIT = b"<<<<<<< HEAD\na\n=======\nb\n>>>>>>> topic\n"
YOURS = GIT.replace(b"HEAD", b"yours")


@pytest.mark.parametrize(
    ("path", "before", "after", "is_intended", "is_conflict"),
    [
        ("a.txt", b"a\n", GIT, False, True),
        ("a.txt", b"a\n", b"b\n>>>>>>> others\n", False, True),
        ("a.txt", b"a\n", GIT, True, False),
        ("a.txt", GIT, GIT * 2, False, False),
        ("fixture.txt", None, GIT, False, False),
        ("a.md", b"a\n", b"```text\n%b```\n" % GIT, False, False),
        ("a.md", b"a\n", b"```\na\n```\n%b```\nb\n```\n" % GIT, False, True),
        ("a.md", b"a\n", b"```\n%b```\n" % YOURS, True, True),
        ("moved.txt", None, YOURS, False, True),
    ],
)
def test_a_conflict_is_told_from_an_example(path, before, after, is_intended, is_conflict):
    assert leaves_conflict(path, before, after, is_intended=is_intended) is is_conflict
