"""A workspace that extends a listing decides every proposal as one that lists its whole tree."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.proposals import BaseListed, BaseName, Listed, TreeListing, WorkspaceOpened
from codeconvoy.schemas.workspace import base_tree
from codeconvoy.schemas.workspace.base_tree import BaseTree, ListedFiles, listed_names
from codeconvoy.schemas.workspace.landing import fold
from codeconvoy.schemas.workspace.path_names import name_keys, parents_of
from codeconvoy.schemas.workspace.state import Workspace
from tests.support.samples.workspaces import WORKSPACE, edit, entry, live_names, proposed, record

EARLIER = TreeListing(workspace="first", offsets=(0,), timestamp=0)
PATHS = st.sampled_from(["a", "A", "a/b", "a/B", "A/b", "a/b/c", "d/e", "d/f", "\xe9/x", "e\u0301/x"])
CONTENTS = st.sampled_from([b"1", b"2"])
TREES = st.dictionaries(PATHS, CONTENTS).map(
    lambda files: {path: files[path] for path in files if files.keys().isdisjoint(parents_of(path))}
)
EDITS = st.dictionaries(PATHS, st.none() | CONTENTS, min_size=1, max_size=3)


def opening(files, **fields):
    listed = tuple(Listed(path=path, entry=entry(content)) for path, content in files.items())
    opened = WorkspaceOpened(repository="r", ref="main", commit="c", branch="b", files=listed)
    return replace(opened, **{"follows_folders": True, "shares_tree": True, **fields})


def after(*payloads, workspace=None):
    workspace = workspace or Workspace(name=WORKSPACE)
    for offset, payload in enumerate(payloads):
        workspace, _ = fold(workspace, record(payload), offset)
    return workspace


@pytest.mark.extended
@given(TREES, TREES, st.lists(st.tuples(EDITS, st.integers(0, 2), st.booleans()), min_size=4, max_size=12))
def test_the_verdicts_are_those_of_a_whole_listing(earlier, files, steps):
    differing = {path: content for path, content in files.items() if earlier.get(path) != content}
    own = opening(differing, extends=EARLIER, removed=tuple(earlier.keys() - files))
    tree = BaseTree(ListedFiles.of([opening(earlier)]), ListedFiles.of([own]))
    whole = after(opening(files))
    extending = after(own)
    snapshots = [files]
    for number, (results, age, is_commit) in enumerate(steps):
        snapshot = max(0, whole.changes - age)
        edits = (edit(path, snapshots[snapshot].get(path), result) for path, result in results.items())
        payload = replace(proposed(*edits, snapshot=snapshot), commit="d" if is_commit else "")
        extending = after(*listed_names("c", map(tree.name, name_keys(results))), workspace=extending)
        whole, expected = fold(whole, record(payload, str(number)), number)
        extending, verdict = fold(extending, record(payload, str(number)), number)
        assert verdict == expected
        assert all(extending.file(path) == whole.file(path) for path in results)
        assert live_names(extending) <= live_names(whole)
        if expected.changed:
            snapshots.append(snapshots[-1] | results)


@pytest.mark.parametrize(
    ("commit", "keys", "kind"),
    [
        ("c", ["a", "a/b"], AnswerKind.LANDED),
        ("c", ["a/b"], AnswerKind.REFUSED),
        ("other", ["a", "a/b"], AnswerKind.REFUSED),
    ],
)
def test_a_file_lands_only_if_all_its_levels_were_listed(commit, keys, kind):
    listed = BaseListed(commit=commit, names=tuple(BaseName(key=key, paths=()) for key in keys))
    workspace = after(opening({}, extends=EARLIER), listed, proposed(edit("a/b", None, b"1")))
    assert workspace.round("t").answer.kind is kind


def test_differences_do_not_complete_a_whole_listing():
    begun = (opening({"a": b"1"}, parts=2), opening({}, extends=EARLIER))
    assert after(*begun).base.whole_listing is None
    assert after(*begun, opening({"b": b"1"}, part=1, parts=2)).base.whole_listing.offsets == (0, 2)


def test_an_old_log_shares_no_tree():
    assert after(opening({"a": b"1"}, shares_tree=False)).base.listing is None


def test_many_names_come_in_parts(monkeypatch):
    monkeypatch.setattr(base_tree, "MAX_PROPOSAL_BYTES", 300)
    names = tuple(BaseName(key=key, paths=()) for key in "abc")
    assert [part.names for part in listed_names("c", names)] == [names[:2], names[2:]]
