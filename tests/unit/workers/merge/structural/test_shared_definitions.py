"""A merge with a mere rename leaves its author nothing to confirm."""

import pytest

from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.structural.files import merge_structure

BASE = "function f(data: Data) {\n  log(data.origin);\n  check(data);\n  return data.origin;\n}\n"
RENAMED = BASE.replace("origin", "source")
EDITED = BASE.replace("check(data)", "check(data, 1)")


@pytest.mark.parametrize(
    ("ours", "theirs", "shared"),
    [
        (RENAMED, EDITED, ()),
        (EDITED, RENAMED, ()),
        (RENAMED, BASE.replace("check(data)", "check(data.origin)"), ("f",)),
        (RENAMED.replace("return ", "return !"), EDITED, ("f",)),
        (BASE.replace("log", "warn"), EDITED, ("f",)),
    ],
    ids=["renamed first", "renamed last", "the old name is back", "more than a rename", "another callee"],
)
def test_only_a_complete_rename_needs_no_confirmation(ours, theirs, shared):
    sides = Sides(BASE.encode(), ours.encode(), theirs.encode())
    assert merge_structure("a.ts", sides, is_checked_later=True).shared == shared
