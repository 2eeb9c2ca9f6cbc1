"""Which heads have the same work, and what a reviewer is shown of the others."""

from functools import partial

import pygit2
import pytest

from codeconvoy.workers.git.remote.pull_heads import diff_since, find_same_work, merge_in_order
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.meetings.pull_requests import name_meetings


class History:
    def __init__(self, path):
        self.repo = pygit2.init_repository(path, bare=True)
        self.start = self.commit(log="old\n")
        self.base = self.commit(self.start, log="old\nbase\n")
        self.head = self.commit(self.start, log="old\n", code="one\n")

    def commit(self, *parents, **files):
        tree = self.repo.TreeBuilder()
        for name, text in files.items():
            tree.insert(name, self.repo.create_blob(text), pygit2.enums.FileMode.BLOB)
        author = pygit2.Signature("Ann", "ann@example.invalid")
        return str(self.repo.create_commit(None, author, author, "Work", tree.write(), list(parents)))

    def same_work(self, head, *plain):
        return list(find_same_work(self.repo, head, self.base, plain, partial(name_meetings, self.repo)))


@pytest.fixture
def history(tmp_path):
    return History(tmp_path)


def test_a_clean_merge_of_the_base_is_the_same_work_whoever_has_made_it(history):
    merged = history.commit(history.head, history.base, log="old\nbase\n", code="one\n")
    assert history.same_work(merged) == [history.head]
    assert history.same_work(history.commit(merged, log="old\nbase\n", code="two\n")) == []
    assert diff_since(history.repo, history.head, merged, history.base) == ""


def test_an_edit_inside_a_merge_is_other_work_unless_the_fleets_rules_have_made_it(history):
    merged = history.commit(history.head, history.base, log="old\nbase\n", code="two\n")
    assert (history.same_work(merged), history.same_work(merged, merged)) == ([], [history.head])
    diff = diff_since(history.repo, history.head, merged, history.base)
    assert (diff.endswith("-one\n+two\n"), "base" in diff) == (True, False)
    assert diff_since(history.repo, "1" * 40, merged, history.base) is None


def test_a_merge_of_another_branch_is_other_work(history):
    other = history.commit(history.start, log="old\nother\n")
    merged = history.commit(history.head, other, log="old\nother\n", code="one\n")
    assert history.same_work(merged, merged) == []


def test_heads_are_merged_one_after_the_other(history):
    rival = history.commit(history.start, log="old\n", code="two\n")
    other = history.commit(history.start, log="old\n", more="one\n")
    merged = merge_in_order(history.repo, history.base, [history.head, other])
    assert set(changed_files(history.repo, history.start, merged)) == {"log", "code", "more"}
    assert merge_in_order(history.repo, history.base, [history.head, rival, other]) is None


PRICE = "def price():\n    first(1)\n    middle()\n    more()\n    last(2)\n\n\ndef kg():\n    return 5\n"


@pytest.mark.parametrize("path", ["a.py", "renamed.py"])
@pytest.mark.parametrize(("edit", "has_met"), [(("(1)", "(3)"), True), (("5", "6"), False)])
def test_a_clean_merge_is_other_work_if_both_sides_have_changed_one_function(history, path, edit, has_met):
    start = history.commit(**{"a.py": PRICE})
    head = history.commit(start, **{"a.py": PRICE.replace("(2)", "(4)")})
    history.base = history.commit(start, **{path: PRICE.replace(*edit)})
    merged = history.commit(head, history.base, **{path: PRICE.replace(*edit).replace("(2)", "(4)")})
    assert name_meetings(history.repo, head, history.base) == (f"price in {path}" if has_met else "")
    assert history.same_work(merged) == history.same_work(merged, merged) == ([] if has_met else [head])
    assert name_meetings(history.repo, merged, history.base) == ""


def test_a_deleted_file_is_no_meeting(history):
    start = history.commit(**{"a.py": PRICE})
    base = history.commit(start, **{"a.py": PRICE, "b.py": PRICE})
    assert name_meetings(history.repo, history.commit(start, log=""), base) == ""
