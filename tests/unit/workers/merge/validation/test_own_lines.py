"""Whether a change has the same lines after a merge."""

import pytest

from codeconvoy.workers.merge.validation.own_lines import Revision, has_same_lines


def revision(text):
    """`a b>a c` stands for a change of the lines a and b into a and c. A dot is a blank line."""
    return Revision(*(side.replace(" ", "\n").replace(".", "").encode() + b"\n" for side in text.split(">")))


@pytest.mark.parametrize(
    ("path", "reviewed", "merged", "is_same"),
    [
        ("f", "a>a x y", "a b>a b x y", True),
        ("f", "a>a x", "a . b>a . b . x", True),
        ("f", "a }>a } x }", "a } b }>a } b } x }", True),
        ("f", "a b>a B", "A b>A B", True),
        ("f.json", "a>a, x", "a, b>a, b, x", True),
        ("f.py", "a>a x", "a b>a b x,", False),
        ("f", "a>a x y", "a b>a b y x", False),
        ("f", "a>a x", "a b>a b x z", False),
        ("f", "a>a x", "a b>a b x x", False),
        ("f", "a>a x y", "a b>a b x", False),
        ("f", "a>a x", "a b>a x", False),
        ("f", "a>a x", "a b>a b \tx", False),
        ("f", "a b>a b x", "a b c>b a c x", False),
        ("f", "a b>a b x", "a b>x a b", False),
        ("f", "\0>\0 x", "\0 b>\0 b x", False),
    ],
)
def test_only_the_same_lines_in_the_same_order_count(path, reviewed, merged, is_same):
    assert has_same_lines(path, revision(reviewed), revision(merged)) is is_same
