"""Which commits of a result a branch has, after what people do with plain git."""

from pathlib import Path
from unittest.mock import Mock

import pygit2
import pytest

from codeconvoy.workers.git import merged, trailers, trees
from codeconvoy.workers.git.trailers import parse, text_of
from codeconvoy.workers.result import comparison, edited_copies
from codeconvoy.workers.result.comparison import Comparison, compare_result
from tests.support.samples.git_repos import commit, git, repository


def lines(**edits: str) -> bytes:
    return "".join(f"{edits.get(name, name)}\n" for name in "abcdefghi").encode()


@pytest.fixture
def repo(tmp_path: Path) -> Path:
    """Has a result with three goals, on a commit of the user. The first and the last share a file."""
    repo = repository(tmp_path / "repo", {"shared.txt": lines()})
    commit(repo, {"mine.txt": b"mine\n"}, "Mine")
    git(repo, "tag", "base")
    git(repo, "switch", "-c", "result")
    land(repo, 1, {"shared.txt": lines(a="1")})
    land(repo, 2, {"src/new.txt": b"2\n"})
    land(repo, 3, {"shared.txt": lines(a="1", i="3")})
    git(repo, "switch", "main")
    return repo


def land(repo: Path, number: int, files: dict[str, bytes | None]) -> None:
    commit(repo, files, trailers.message("Goal", trailers.Trailers("w", number, "job", f"t{number}")))


def tasks_of(commits):
    return {named.task for commit in commits if (named := parse(text_of(commit)))}


def compare(repo: Path) -> Comparison:
    return compare_result(
        pygit2.Repository(repo), "w", *git(repo, "rev-parse", "base", "result", "main").split()
    )


def subjects(commits) -> list[str]:
    return [one.message.partition("\n")[0] for one in commits]


@pytest.mark.parametrize(
    ("commands", "applied"),
    [
        ([], set()),
        (["merge --no-edit result~1"], {"t1", "t2"}),
        (["cherry-pick base..result"], {"t1", "t2", "t3"}),
        (["cherry-pick result"], {"t3"}),
        (["cherry-pick result~1", "revert --no-edit HEAD"], {"t2"}),
        (["cherry-pick -n result", "commit -m Reworded"], {"t3"}),
        (["merge --squash result~1", "commit --no-edit"], {"t1", "t2"}),
        (["merge --squash result", "commit -m Reworded", "revert --no-edit HEAD"], {"t1", "t2", "t3"}),
    ],
)
def test_a_goal_is_applied_however_it_got_there(repo, commands, applied):
    commit(repo, {"later.txt": b"later\n"})
    for command in commands:
        git(repo, *command.split())
    compared = compare(repo)
    assert tasks_of(compared.applied) == applied
    assert tasks_of(compared.pending) == {"t1", "t2", "t3"} - applied
    assert compared.conflicts == ()


@pytest.mark.parametrize(
    ("trailer", "applied"),
    [
        ("Convoy: 1:t1 3:t3", {"t1", "t3"}),
        ("Convoy: 2:t1", set()),
        ("Convoy: squash={}", {"t1", "t2"}),
        ("Convoy-Task: t1\nConvoy-Task: t3", {"t1", "t3"}),
        ("Convoy-Change: 2\nConvoy-Task: t2", {"t2"}),
        ("Convoy-Squashed: {}", {"t1", "t2"}),
    ],
)
def test_the_trailers_of_each_release_show_a_squash_whatever_its_content(repo, trailer, applied):
    commit(repo, {"edited.txt": b"1\n"}, f"Squash\n\n{trailer.format(git(repo, 'rev-parse', 'result~1'))}")
    assert tasks_of(compare(repo).applied) == applied


def test_a_fast_forward_needs_no_trial_merge(repo, monkeypatch):
    monkeypatch.delattr(comparison, "merge_commits")
    git(repo, "merge", "--ff-only", "result~1")
    compared = compare(repo)
    assert tasks_of(compared.applied) == {"t1", "t2"}
    assert tasks_of(compared.pending) == {"t3"}
    assert compared.conflicts == ()


def test_a_reworded_squash_holds_a_goal_whose_lines_a_later_one_has_edited(repo):
    git(repo, "switch", "result")
    land(repo, 4, {"shared.txt": lines(a="4", i="3")})
    git(repo, "switch", "main")
    git(repo, "merge", "--squash", "result")
    commit(repo, {}, "Reworded")
    assert tasks_of(compare(repo).applied) == {"t1", "t2", "t3", "t4"}


@pytest.mark.parametrize("was_squashed", [False, True])
def test_an_undo_is_pending_although_the_branch_has_edited_its_file(repo, was_squashed):
    if was_squashed:
        git(repo, "merge", "--squash", "result")
    else:
        (repo / "shared.txt").write_bytes(lines(e="mine"))
    commit(repo, {}, "Reworded")
    git(repo, "switch", "result")
    land(repo, 4, {"shared.txt": lines(i="3")})
    assert "t4" in tasks_of(compare(repo).pending)


@pytest.mark.parametrize("dropped", ["d\ndropped", "edited"])
@pytest.mark.parametrize("has_own_undo", [False, True])
def test_an_undo_is_applied_only_if_the_branch_has_had_its_goal(repo, dropped, has_own_undo):
    git(repo, "switch", "result")
    land(repo, 4, {"shared.txt": lines(a="1", i="3", d=dropped)})
    land(repo, 5, {"shared.txt": lines(a="1", i="3", d=dropped, e="neighbour\ne")})
    land(repo, 6, {"shared.txt": lines(a="1", i="3", e="neighbour\ne")})
    land(repo, 7, {"later.txt": b"7\n"})
    git(repo, "switch", "main")
    if has_own_undo:
        commit(repo, {"shared.txt": lines(d=dropped, e="neighbour\ne")}, "Take both goals")
    commit(repo, {"shared.txt": lines(e="neighbour\ne")}, "Keep only the neighbour")
    assert ("t6" in tasks_of(compare(repo).pending)) is not has_own_undo


@pytest.mark.extended
@pytest.mark.parametrize("is_in_squash", [False, True])
def test_a_follow_up_that_restores_lines_is_applied_only_if_the_squash_has_it(repo, is_in_squash):
    git(repo, "switch", "result")
    land(repo, 4, {"src/new.txt": None})
    git(repo, "switch", "main")
    git(repo, "merge", "--squash", "result" if is_in_squash else "result~1")
    commit(repo, {}, "Reworded")
    assert tasks_of(compare(repo).pending) == (set() if is_in_squash else {"t4"})


@pytest.mark.extended
@pytest.mark.parametrize("command", ["merge result", "cherry-pick -x base..result"])
def test_a_goal_that_repeats_an_undone_one_is_pending(repo, command):
    git(repo, "switch", "result")
    land(repo, 4, {"src/new.txt": None})
    git(repo, "switch", "main")
    git(repo, *command.split())
    git(repo, "switch", "result")
    land(repo, 5, {"src/new.txt": b"2\n"})
    assert tasks_of(compare(repo).pending) == {"t5"}


def test_only_the_goal_with_the_same_lines_conflicts(repo):
    commit(repo, {"shared.txt": lines(i="mine")})
    compared = compare(repo)
    assert tasks_of(compared.conflicting) == {"t3"}
    assert compared.conflicts == ("shared.txt",)


def test_an_applied_goal_does_not_conflict_with_later_edits_of_its_lines(repo):
    git(repo, "cherry-pick", "result")
    commit(repo, {"shared.txt": lines(i="mine")})
    assert compare(repo).conflicts == ()


def test_an_amended_commit_of_the_user_is_a_copy_and_no_conflict(repo):
    (repo / "mine.txt").write_text("better\n")
    git(repo, "commit", "--all", "--amend", "--no-edit")
    compared = compare(repo)
    assert subjects(compared.copied) == ["Mine"]
    assert not compared.foreign
    assert compared.conflicts == ()


def test_commits_of_another_branch_are_foreign_and_those_on_the_result_are_its_own(repo):
    git(repo, "switch", "-c", "feature")
    commit(repo, {"taken.txt": b"x\n"}, "Taken in")
    git(repo, "switch", "result")
    git(repo, "merge", "--no-edit", "feature")
    commit(repo, {"fix.txt": b"x\n"}, "Fix by hand")
    git(repo, "branch", "-f", "main", "base~1")
    compared = compare(repo)
    assert subjects(compared.foreign) == ["Mine", "Taken in"]
    assert subjects(compared.pending) == ["Goal", "Goal", "Goal", "Fix by hand"]


@pytest.mark.parametrize(("taken", "applied"), [(["code"], set()), (["code", "test"], {"t4"})])
def test_a_goal_that_is_taken_file_by_file_is_applied_with_its_last_file(repo, taken, applied):
    git(repo, "switch", "result")
    land(repo, 4, {"code": b"4\n", "test": b"4\n"})
    git(repo, "switch", "main")
    for path in taken:
        git(repo, "checkout", "result", "--", path)
        commit(repo, {})
    commit(repo, {"code": None, "test": b"mine\n"})
    assert tasks_of(compare(repo).applied) == applied


def pull(repo: Path, count: int) -> None:
    """Add commits of a team, each of which edits the middle of the shared file, and a folder of its own."""
    for number in range(count):
        kept = (repo / "shared.txt").read_bytes().splitlines(keepends=True)
        kept[4] = b"line number %d\n" % number
        commit(repo, {"shared.txt": b"".join(kept), "team/file.txt": b"%d\n" % number})


def count_calls(monkeypatch, module, name: str) -> Mock:
    counted = Mock(wraps=getattr(module, name))
    monkeypatch.setattr(module, name, counted)
    return counted


@pytest.mark.extended
@pytest.mark.parametrize(
    "edit", [lines(a="1"), lines()[2:], lines()[2:] + b"a\n"], ids=["edit", "cut", "move"]
)
def test_pulled_commits_cost_no_trial_merge_and_their_other_files_are_not_read(repo, monkeypatch, edit):
    git(repo, "switch", "-C", "result", "base")
    land(repo, 1, {"shared.txt": edit})
    git(repo, "switch", "main")
    pull(repo, 5)
    picks = count_calls(monkeypatch, comparison, "merge_change")
    squashes = count_calls(monkeypatch, merged, "merge_commits")
    names = count_calls(monkeypatch, trees, "_text")
    differences = count_calls(monkeypatch, edited_copies, "_difference")
    pending = compare(repo).pending
    assert tasks_of(pending) == {"t1"}
    tips = git(repo, "rev-parse", "result", "main").split()
    assert not edited_copies.find_edited_copies(pygit2.Repository(repo), pending, *tips)
    assert (picks.call_count, squashes.call_count, differences.call_count) == (0, 0, 1)
    assert (b"team",) not in [call.args for call in names.call_args_list]


@pytest.mark.extended
def test_the_commits_after_a_copy_cost_no_trial_merge(repo, monkeypatch):
    git(repo, "cherry-pick", "-n", "result")
    commit(repo, {}, "Reworded")
    pull(repo, 5)
    picks = count_calls(monkeypatch, comparison, "merge_change")
    assert tasks_of(compare(repo).applied) == {"t3"}
    assert picks.call_count == 1


@pytest.mark.extended
def test_a_copy_in_a_file_that_merges_as_a_union_may_have_other_neighbours(repo):
    commit(repo, {".gitattributes": b"shared.txt merge=union\n"})
    git(repo, "switch", "-C", "result", "base")
    land(repo, 1, {"shared.txt": lines() + b"goal\n"})
    git(repo, "switch", "main")
    commit(repo, {"shared.txt": lines() + b"mine\ngoal\n"})
    assert tasks_of(compare(repo).applied) == {"t1"}


@pytest.mark.extended
def test_a_squash_is_found_after_both_sides_have_merged_a_part_of_the_other(repo):
    git(repo, "switch", "-C", "result", "base")
    land(repo, 1, {"shared.txt": lines(a="1")})
    git(repo, "tag", "first")
    git(repo, "switch", "main")
    commit(repo, {"later.txt": b"later\n"})
    git(repo, "merge", "--no-edit", "first")
    git(repo, "switch", "result")
    git(repo, "merge", "--no-edit", "main~1")
    land(repo, 2, {"shared.txt": lines(a="1", i="2")})
    git(repo, "switch", "main")
    commit(repo, {"shared.txt": lines(a="mine", i="2"), "later.txt": b"edited\n"})
    assert merged.is_merged(pygit2.Repository(repo), *git(repo, "rev-parse", "result", "main").split())


def test_a_new_file_that_is_taken_with_an_edit_is_an_edited_copy(repo):
    text = b"the first long line\nthe second long line\nthe third long line\n"
    git(repo, "switch", "result")
    land(repo, 4, {"notes.txt": text})
    git(repo, "switch", "main")
    commit(repo, {"notes.txt": text.replace(b"third", b"edited")})
    tips = git(repo, "rev-parse", "result", "main").split()
    copies = edited_copies.find_edited_copies(pygit2.Repository(repo), compare(repo).pending, *tips)
    assert [str(copy) for copy in copies] == tips[:1]
