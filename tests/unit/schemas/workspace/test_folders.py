"""A proposal is merged if one side has emptied a folder to which the other adds a file."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.workspace.folders import MAX_SIZES, folder_named, in_disputed_folders, size_at
from codeconvoy.schemas.workspace.path_names import parents_of
from tests.support.samples.workspaces import ProposalLog, edit, proposed

RENAME = (edit("p/old/a", b"0", None), edit("p/new/a", None, b"0"))
ADD = (edit("p/old/b", None, b"0"),)
ELSEWHERE = (edit("q/b", None, b"0"),)


def log_after(*changes, follows_folders=True):
    log = ProposalLog({"p/old/a": b"0", "p/x": b"0", "p/y": b"0"})
    log.workspace = replace(log.workspace, base=replace(log.workspace.base, follows_folders=follows_folders))
    for snapshot, edits in enumerate(changes):
        assert log.propose(*edits, snapshot=snapshot, task=str(snapshot)).changed
    return log


@pytest.mark.parametrize(
    ("landed", "late", "disputed"),
    [
        (RENAME, (*ADD, *ELSEWHERE), ("p/old/b",)),
        (ADD, RENAME, ("p/old/a",)),
        (ADD, (RENAME[0], edit("p/x", b"0", b"1")), ()),
        (ADD, (*RENAME, edit("p/old/c", None, b"0")), ()),
        (ADD, (edit("p/x", b"0", None), *ELSEWHERE), ()),
        (ELSEWHERE, RENAME, ()),
        (RENAME, (*ADD, edit("p/old/a", b"0", b"1")), ("p/old/b",)),
    ],
)
def test_a_folder_is_disputed_only_if_it_may_have_been_renamed(landed, late, disputed):
    assert in_disputed_folders(log_after(landed).workspace, proposed(*late)) == disputed


def test_a_change_that_the_author_has_seen_is_no_dispute():
    back = proposed(edit("p/new/a", b"0", None), *ADD, snapshot=1)
    assert in_disputed_folders(log_after(RENAME).workspace, back) == ()


def test_a_dispute_is_merged_whatever_the_strategies_are():
    conflict = log_after(RENAME).propose(*ADD, strategies=(Strategy.REWORK,)).conflict
    assert (conflict.merge.strategy, conflict.next) == (Strategy.THREE_WAY, (Strategy.REWORK,))


def test_an_old_workspace_does_not_follow_folders():
    log = log_after(RENAME, follows_folders=False)
    assert log.propose(*ADD).changed
    assert folder_named(log.workspace, "p/old").sizes == ()


def test_a_folder_keeps_its_sizes_before_the_latest_additions():
    additions = [(edit(f"p/{number}", None, b"0"),) for number in range(MAX_SIZES + 1)]
    folder = folder_named(log_after(*additions, (edit("p/x", b"0", b"1"),)).workspace, "p")
    assert [size_at(folder, snapshot) for snapshot in (0, 1, 2, MAX_SIZES + 1)] == [
        None,
        None,
        5,
        MAX_SIZES + 4,
    ]


@pytest.mark.parametrize("path", ["p/x", "missing"])
def test_only_a_folder_has_files_below_it(path):
    assert size_at(folder_named(log_after().workspace, path), 0) == 0


def test_the_parents_of_a_path_begin_below_the_root():
    assert parents_of("a/b/c") == ["a", "a/b"]
