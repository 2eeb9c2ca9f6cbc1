"""The fold refuses proposals with bad sizes, paths, contents or names."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Mode
from tests.support.samples.workspaces import ProposalLog, edit, proposed, record

FILES = {"a": b"0", "d/e/f": b"0", "e\u0301": b"0", "Two/a": b"0", "two/b": b"0"}
NEW = edit("new", None, b"1")
CHANGE = edit("a", b"0", b"1")


def refused_field(*edits, **fields):
    """Return the field or path that the refusal names; empty if the proposal lands."""
    answer = ProposalLog(FILES).add(record(replace(proposed(*edits), **fields))).answer
    assert answer.kind is (AnswerKind.REFUSED if answer.reason else AnswerKind.LANDED)
    return answer.reason.partition(":")[0]


@pytest.mark.parametrize(("snapshot", "field"), [(-1, "snapshot"), (0, ""), (1, "snapshot")])
def test_the_snapshot_must_exist(snapshot, field):
    assert refused_field(NEW, snapshot=snapshot) == field


@pytest.mark.parametrize("limit", ["MAX_EDITS", "MAX_PROPOSAL_BYTES"])
def test_only_a_commit_may_exceed_a_limit(monkeypatch, limit):
    monkeypatch.setattr(f"codeconvoy.schemas.workspace.proposal_checks.{limit}", 1)
    assert refused_field(NEW) == ""
    assert refused_field(NEW, CHANGE) == "edits"
    assert refused_field(NEW, CHANGE, commit="c") == ""


def test_a_file_that_is_edited_twice_is_named():
    answer = ProposalLog(FILES).propose(CHANGE, NEW, NEW).answer
    assert answer.kind is AnswerKind.REFUSED
    assert "'new'" in answer.reason


@pytest.mark.parametrize(
    ("edited", "of_agent", "of_commit"),
    [
        (edit("new", None, b"1", Mode.SUBMODULE), "new", ""),
        (edit("./new", None, b"1"), "path", "path"),
        (replace(NEW, content=b"other"), "new", "new"),
        (replace(NEW, content=None), "new", ""),
        (replace(CHANGE, content=None), "a", ""),
        (replace(edit("a", b"0", b"0", Mode.EXECUTABLE), content=None), "", ""),
        (edit("new", None, b"/no/link"), "", ""),
    ],
)
def test_an_edit_needs_a_plain_path_and_its_content(edited, of_agent, of_commit):
    assert (refused_field(edited), refused_field(edited, commit="c")) == (of_agent, of_commit)


def test_only_a_commit_may_build_on_a_content_that_its_snapshot_lacks():
    unknown = edit("a", b"other", b"1")
    assert refused_field(unknown) == "a"
    assert ProposalLog(FILES).add(record(replace(proposed(unknown), commit="c"))).conflict.files == ("a",)


@pytest.mark.parametrize(
    ("target", "is_refused"),
    [
        (b"../a", False),
        (b"e/f", False),
        (b"..", False),
        (b"/a", True),
        (b"../..", True),
        (b"../../a", True),
        (b"../.git/config", True),
    ],
)
def test_a_link_stays_inside_the_repository(target, is_refused):
    assert bool(refused_field(edit("d/link", None, target, Mode.SYMLINK))) is is_refused


@pytest.mark.parametrize(
    ("path", "agent_may", "commit_may"),
    [
        ("d/e/g", True, True),
        ("two/c", True, True),
        ("TWO/c", False, True),
        ("A", False, True),
        ("d/E/g", False, True),
        ("É", False, True),
        ("é", False, True),
        ("a/b", False, False),
        ("d/e", False, False),
    ],
)
def test_a_new_name_must_be_free_on_every_file_system(path, agent_may, commit_may):
    added = edit(path, None, b"1")
    assert (not refused_field(added), not refused_field(added, commit="c")) == (agent_may, commit_may)


@pytest.mark.parametrize(("old", "new"), [("a", "A"), ("a", "a/b"), ("d/e/f", "d")])
def test_a_deletion_frees_its_name_for_the_same_proposal(old, new):
    log = ProposalLog(FILES)
    log.propose(edit(new, None, b"0"), edit(old, b"0", None))
    assert log.holds.keys() == FILES.keys() - {old} | {new}
    assert log.propose(edit(old, None, b"0"), snapshot=1, task="back").answer.kind is AnswerKind.REFUSED
