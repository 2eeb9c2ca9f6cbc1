"""Checkouts of a workspace: what a program finds in them, and what is found of its work."""

import errno
import os
import shutil
import time
from pathlib import Path

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.checkouts.collecting import TOO_LARGE, Collected
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.rounds.judgement import objection_to
from codeconvoy.workers.coding.turns.turn import Ended
from codeconvoy.workers.credentials.redact import HOLDS_TOKEN
from codeconvoy.workers.sandbox.content_file import ContentFile
from codeconvoy.workers.snapshots.update import FileChange
from tests.support.agents import contexts
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.checkout_world import CheckoutWorld, collect, edits, move

FILES = {
    "a.py": b"".join(b"line %d\n" % number for number in range(9)),
    "pkg/b.py": b"b = 1\n",
    "run.sh": b"#!/bin/sh\n",
    ".gitignore": b"*.log\n/build/\n",
}


@pytest.fixture
def place(tmp_path: Path) -> CheckoutWorld:
    return CheckoutWorld(tmp_path, FILES)


def test_the_log_names_the_landed_changes(place: CheckoutWorld) -> None:
    place.world.edit({"a.py": b"1\n"})
    place.open(name="first")  # the next snapshot is read as a difference from this one
    place.world.edit({"c.py": b"2\n"})
    assert git(place.open().path, "log", "--format=%s") == "edit a.py; edit c.py\nchange"


def test_a_checkout_is_a_clean_repository(place: CheckoutWorld) -> None:
    place.world.edit({"a.py": b"1\n", "new/x.py": b"x\n", "pkg/b.py": None})
    checkout = place.open()
    assert checkout.snapshot == 1
    assert (checkout.path / "new/x.py").read_bytes() == b"x\n"
    assert git(checkout.path, "status", "--porcelain") == ""
    assert git(checkout.path, "log", "--format=%s") == "edit a.py, new/x.py, pkg/b.py\nchange"
    assert git(checkout.path, "ls-files").split() == [".gitignore", "a.py", "new/x.py", "run.sh"]
    assert git(checkout.path, "fsck", "--strict") == ""
    assert git(checkout.path, "remote") == ""
    assert collect(checkout).edits == ()


def test_a_disk_that_was_full_is_no_hindrance_later(
    place: CheckoutWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(self: ContentFile, blob: str) -> bytes:
        raise OSError(errno.ENOSPC, "No space left on device")

    place.open("first")
    place.world.edit({"pkg/b.py": None, "new.py": b"n\n"})
    with monkeypatch.context() as patched, pytest.raises(OSError, match="No space"):
        patched.setattr(ContentFile, "read", fail)
        place.open("second")
    assert git(place.open("third").path, "ls-files").split() == [".gitignore", "a.py", "new.py", "run.sh"]


def test_git_status_reads_no_file(place: CheckoutWorld) -> None:
    checkout = place.open()
    (checkout.path / "a.py").read_bytes()
    git(checkout.path, "status")
    assert collect(checkout).reads == {"a.py": 0}


def test_all_kinds_of_edits_are_found(place: CheckoutWorld) -> None:
    checkout = place.open()
    path = checkout.path
    (path / "a.py").write_bytes(FILES["a.py"].replace(b"3", b"4"))  # as long as before
    (path / "pkg/b.py").rename(path / "c.py")
    (path / "run.sh").chmod(0o755)
    (path / "link").symlink_to("c.py")
    (path / "x.log").write_text("ignored")
    (path / "build").mkdir()
    (path / "build/out").write_text("ignored")
    found = {edit.path: edit for edit in collect(checkout).edits}
    assert found.keys() == {"a.py", "pkg/b.py", "c.py", "run.sh", "link"}
    assert (found["pkg/b.py"].after, found["c.py"].content) == (None, b"b = 1\n")
    assert [found[name].after.mode for name in ("run.sh", "link", "a.py")] == [  # type: ignore[union-attr]
        Mode.EXECUTABLE,
        Mode.SYMLINK,
        Mode.FILE,
    ]


def test_a_running_checkout_keeps_its_edits_in_a_move(place: CheckoutWorld) -> None:
    checkout = place.open()
    mine = FILES["a.py"].replace(b"line 0", b"mine 0")
    (checkout.path / "a.py").write_bytes(mine)
    place.world.edit({"a.py": FILES["a.py"].replace(b"line 8", b"theirs"), "pkg/b.py": b"b = 2\n"})
    moved = move(checkout, 1)
    assert (moved.snapshot, moved.conflicts) == (1, {})
    assert (checkout.path / "a.py").read_bytes() == mine.replace(b"line 8", b"theirs")
    assert (checkout.path / "pkg/b.py").read_bytes() == b"b = 2\n"
    assert edits(checkout) == {"a.py": mine.replace(b"line 8", b"theirs")}
    assert git(checkout.path, "status", "--porcelain") == "M a.py"
    assert sorted(os.listdir(place.root)) == ["cache", "checkout", "repo"]


def test_a_moved_file_looks_newer_than_a_build_of_two_seconds_before(place: CheckoutWorld) -> None:
    checkout = place.open()
    place.world.edit({"a.py": b"new\n"})
    built = time.time() - 2
    move(checkout, 1)
    assert (checkout.path / "a.py").stat().st_mtime > built
    assert git(checkout.path, "diff-files") == ""


@pytest.mark.extended
def test_what_tools_leave_behind_hides_no_edit(place: CheckoutWorld) -> None:
    checkout = place.open()
    for name in (".venv/lib/x.py", "pkg/__pycache__/b.pyc", "0/large", "0/small"):
        (checkout.path / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout.path / name).write_text("x")
    (checkout.path / "0/large").write_bytes(bytes(9_000_000))
    (checkout.path / "pkg/b.py").write_bytes(b"b = 2\n")
    assert edits(checkout) == {"pkg/b.py": b"b = 2\n", "0/small": b"x"}
    assert collect(checkout).left_out == {"0/large": TOO_LARGE}


def test_files_that_a_repository_exempts_are_found(place: CheckoutWorld) -> None:
    checkout = place.open()
    exempt = {"logs/*": ".gitkeep", "/src/*": "lib/", "vendor/*": "ours", "/data/*": "\u00e9/"}
    for number, (rule, exemption) in enumerate(exempt.items()):
        folder = checkout.path / str(number) / rule.strip("/*")
        (folder / "other").mkdir(parents=True)
        (folder / "other/x").write_text("ignored")
        new = folder / exemption / "new" if exemption.endswith("/") else folder / exemption
        new.parent.mkdir(exist_ok=True)
        new.write_text("x")
        (checkout.path / str(number) / ".gitignore").write_text(f"{rule}\n!{exemption}\n")
    found = edits(checkout).keys()
    assert found == {
        *(f"{number}/.gitignore" for number in range(4)),
        "0/logs/.gitkeep",
        "1/src/lib/new",
        "2/vendor/ours",
        "3/data/\u00e9/new",
    }
    assert found == set(
        git(checkout.path, "ls-files", "--others", "--exclude-standard", "-z").split("\0")[:-1]
    )


def test_only_what_tools_have_made_is_taken_for_theirs(tmp_path: Path) -> None:
    tracked = {"Lib/venv/__init__.py": b"1\n", "[x]/node_modules/y/z.js": b"", "old/__pycache__/a.pyc": b""}
    checkout = CheckoutWorld(tmp_path, tracked).open()
    new = ("Lib/venv/new.py", "[x]/node_modules/new/a.js")
    generated = ("venv/x.py", "Lib/node_modules/x.js", "Lib/venv/__pycache__/b.pyc", "old/__pycache__/b.pyc")
    for name in (*new, *generated):
        (checkout.path / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout.path / name).write_text("x")
    assert edits(checkout).keys() == set(new)
    assert git(checkout.path, "ls-files", "--others", "--exclude-standard").split() == sorted(new)


def test_build_output_beside_a_manifest_is_not_proposed(tmp_path: Path) -> None:
    manifests = ("setup.py", "[x]/build.gradle", "api/pom.xml", "core/Cargo.toml", "own/build.gradle")
    checkout = CheckoutWorld(tmp_path, dict.fromkeys((*manifests, "own/build/release.sh"), b"")).open()
    new = ("build/release.sh", "[x]/src/build/Step.java", "x/build/a", "target/a", "own/build/sign.sh")
    new += ("build/lib/common.sh", "[x]/build/Dockerfile", "[x]/build/scripts/release.sh")
    built = ("build/temp.linux/a.o", "build/lib/a.py", "build/lib/shop/a.json", "core/target/a")
    built += ("[x]/build/classes/A.class", "[x]/build/libs/a.jar", "[x]/.gradle/a", "api/target/a")
    for name in (*new, *built):
        (checkout.path / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout.path / name).write_text("x")
    assert edits(checkout).keys() == set(new)
    assert git(checkout.path, "ls-files", "--others", "--exclude-standard").split() == sorted(new)


def test_a_repository_can_exempt_its_build_folder(tmp_path: Path) -> None:
    checkout = CheckoutWorld(tmp_path, {"binding.gyp": b"", ".gitignore": b"!/build/\n"}).open()
    (checkout.path / "build").mkdir()
    (checkout.path / "build/release.sh").write_text("x")
    assert edits(checkout).keys() == {"build/release.sh"}


def test_new_files_never_replace_a_submodule(tmp_path: Path) -> None:
    place = CheckoutWorld(tmp_path, {"a.py": b"1\n"})
    repository(tmp_path / "repo/libs/module", {"x": b"x\n"})
    for name in ("data", "old"):
        (tmp_path / "repo" / name).symlink_to(f"/mnt/{name}")
    commit(tmp_path / "repo", {})
    place.world.open("a.py")
    checkout = place.open()
    for name in ("data", "old"):
        (checkout.path / name).unlink()
    for name in ("data/made", "libs/module/made", "old", "a.py"):
        (checkout.path / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout.path / name).write_text("2\n")
    found = collect(checkout)
    assert [edit.path for edit in found.edits] == ["a.py", "old", "data/made", "data"]
    assert found.left_out.keys() == {"libs/module/made"}
    shutil.rmtree(checkout.path / "libs")
    (checkout.path / "libs").write_text("2\n")
    assert "'libs/module'" in collect(checkout).left_out["libs"]


@pytest.mark.extended
def test_a_large_file_that_nobody_has_edited_takes_no_room(tmp_path: Path) -> None:
    large = bytes(MAX_PROPOSAL_BYTES + 1)
    place = CheckoutWorld(tmp_path, {"a.py": b"1\n", "large": large, "run": large})
    checkout = place.open()
    (checkout.path / "large").write_bytes(large)
    (checkout.path / "run").chmod(0o755)
    (checkout.path / "a.py").write_bytes(b"2\n")
    found = collect(checkout)
    assert ([edit.path for edit in found.edits], found.left_out) == (["a.py", "run"], {})
    newer = large + b"theirs\n"
    commit(place.root / "repo", {"large": newer})
    place.world.open("a.py")
    assert move(checkout, 1).snapshot == 1
    (checkout.path / "large").write_bytes(newer + b"mine\n")
    assert collect(checkout).left_out == {"large": TOO_LARGE}
    assert collect(checkout).unread == ("large",)


def test_a_checkout_is_updated_by_the_safe_rules_only(place: CheckoutWorld) -> None:
    checkout = place.open()
    file = checkout.path / "pkg/b.py"
    base = file.read_bytes()
    file.write_bytes(b"import y\n" + base + b"print(1)\n")
    place.world.edit({"pkg/b.py": b"import x\n" + base})
    assert not move(checkout, 1).conflicts
    assert file.read_bytes() == b"import x\nimport y\n" + base + b"print(1)\n"
    place.world.edit({"pkg/b.py": b"import x\n" + base + b"print(2)\n"})
    assert "needs a check" in move(checkout, 2).conflicts["pkg/b.py"]


def test_conflicts_get_markers_that_name_the_other_change(place: CheckoutWorld) -> None:
    checkout = place.open()
    (checkout.path / "pkg/b.py").write_bytes(b"b = 3\n")
    place.world.edit({"pkg/b.py": b"b = 2\n"})
    moved = move(checkout, 1)
    assert (moved.snapshot, list(moved.conflicts)) == (1, ["pkg/b.py"])
    assert (checkout.path / "pkg/b.py").read_bytes() == (
        b"<<<<<<< yours\nb = 3\n=======\nb = 2\n>>>>>>> others\n"
    )
    (edit,) = collect(checkout).edits
    assert edit.before == place.world.log.workspace.file("pkg/b.py").entry


def test_files_that_a_filter_would_store_are_left_out(tmp_path: Path) -> None:
    rules = b"*.png filter=lfs diff=lfs merge=lfs -text\n"
    checkout = CheckoutWorld(tmp_path, {".gitattributes": rules, "old.png": b"pointer\n"}).open()
    (checkout.path / "moved.png").write_bytes(b"pointer\n")
    (checkout.path / "old.png").write_bytes(b"\x89PNG")
    (checkout.path / "a.svg").write_bytes(b"<svg/>")
    (checkout.path / "a.txt").write_bytes(b"a\n")
    made = collect(checkout)
    assert {edit.path for edit in made.edits} == {"moved.png", "a.svg", "a.txt"}
    assert made.left_out == {"old.png": "git stores it by the filter 'lfs', which is never run here"}
    with (checkout.path / ".gitattributes").open("ab") as file:
        file.write(b"*.svg filter=lfs\n")
    made = collect(checkout)
    assert made.left_out.keys() == {"old.png", "a.svg"}


def test_an_agent_is_told_why_nothing_that_it_made_can_be_taken() -> None:
    made = Collected(1, (), {}, {"a.png": "git stores it by the filter 'lfs'"})
    objection = objection_to(contexts.edit().task, EditWork(), Ended(Progress(summary="A logo")), made, ())
    assert objection is not None
    assert "a.png (git stores it by the filter 'lfs')" in objection.reason
    assert objection.reason.rpartition(": ")[2] in objection.message


@pytest.mark.parametrize(("why", "is_kept"), [(HOLDS_TOKEN, False), ("it is in a submodule", True)])
def test_an_agent_is_promised_no_patch_of_a_file_with_a_secret(why: str, is_kept: bool) -> None:
    made = Collected(1, (), {}, {"a.py": why}, has_secret=why == HOLDS_TOKEN)
    objection = objection_to(contexts.edit().task, EditWork(), Ended(Progress()), made, ())
    assert objection is not None
    assert ("as a patch" in objection.message, "are lost" in objection.message) == (is_kept, not is_kept)


def test_many_left_out_paths_leave_room_for_the_remedy() -> None:
    paths = {f"lib/{number}": "it is in a submodule " * 4 for number in range(300)}
    made = Collected(1, (), {}, paths)
    objection = objection_to(contexts.edit().task, EditWork(), Ended(Progress()), made, ())
    assert objection is not None
    assert objection.reason[:1_500].endswith("(300 paths in all)")


def test_files_that_are_too_large_are_named() -> None:
    made = Collected(
        1,
        (FileChange("a.py", None, None, None),),
        {},
        {"core.dump": TOO_LARGE},
        unread=["core.dump"],
    )
    objection = objection_to(replace(contexts.edit().task, path=""), EditWork(), Ended(Progress()), made, ())
    assert objection is not None
    assert objection.reason == "its edits are too large: over the limit of 8 MB: core.dump"


def test_no_edit_is_proposed_if_another_one_is_left_out() -> None:
    there = Entry(blob="0" * 40)
    made = Collected(1, (FileChange("a.py", there, None, None),), {}, {"sub/b.py": "a submodule"})
    task = replace(contexts.edit().task, path="")
    objection = objection_to(task, EditWork(), Ended(Progress()), made, ())
    assert objection is not None
    assert objection.is_final
    assert "sub/b.py (a submodule)" in objection.message


def test_the_index_decides_about_files_that_git_ignores(place: CheckoutWorld) -> None:
    checkout = place.open()
    (checkout.path / ".gitignore").write_bytes(b"*.log\n/build/\npkg/\n")
    (checkout.path / "build").mkdir()
    for name in ("build/made", "build/wanted", "new.log", "secret.log"):
        (checkout.path / name).write_bytes(b"x\n")
    git(checkout.path, "add", "--force", "build/wanted", "secret.log")
    git(checkout.path, "rm", "--quiet", "--cached", "pkg/b.py", "secret.log", "a.py")
    git(checkout.path, "mv", "--force", "run.sh", "build/run.sh")
    made = {".gitignore", "build/wanted", "build/run.sh", "run.sh", "pkg/b.py"}
    assert edits(checkout).keys() == made
    # Others' changes give the checkout another index.
    place.world.edit({"c.py": b"c\n"})
    assert move(checkout, 1).snapshot == 1
    assert edits(checkout).keys() == made
    assert edits(checkout)["pkg/b.py"] is None
    git(checkout.path, "add", "--force", "pkg/b.py")
    assert edits(checkout).keys() == made - {"pkg/b.py"}


def test_others_files_are_not_missed_in_an_index_that_the_program_keeps(place: CheckoutWorld) -> None:
    checkout = place.open()
    git(checkout.path, "checkout", "--quiet", "-b", "topic")
    place.world.edit({"build/c.py": b"c\n"})
    assert move(checkout, 1).snapshot == 1
    assert edits(checkout) == {}


def test_ignored_files_of_an_earlier_round_are_not_lost(place: CheckoutWorld) -> None:
    first = place.open("first")
    second = place.open("second")
    (first.path / "new.log").write_bytes(b"x\n")
    git(first.path, "add", "--force", "new.log")
    second.write_edits(collect(first).edits)
    assert edits(second) == edits(first) == {"new.log": b"x\n"}


@pytest.mark.extended
def test_edits_that_are_too_large_are_conflicts(place: CheckoutWorld) -> None:
    checkout = place.open()
    large = {"a.py": b"x" * MAX_PROPOSAL_BYTES, "run.sh": b"mine\n", "new.py": b"mine\n"}
    for path, content in large.items():
        (checkout.path / path).write_bytes(content)
    assert collect(checkout).left_out == dict.fromkeys(("run.sh", "new.py"), TOO_LARGE)
    place.world.edit({"pkg/b.py": b"theirs\n"})
    place.world.edit({"run.sh": b"theirs\n", "new.py": b"theirs\n"})
    assert move(checkout, 2).conflicts == dict.fromkeys(("run.sh", "new.py"), TOO_LARGE)
    assert (checkout.path / "a.py").read_bytes() == large["a.py"]


def test_a_file_with_a_token_is_reported_as_a_secret(place: CheckoutWorld) -> None:
    checkout = place.open()
    assert not collect(checkout).has_secret
    (checkout.path / "a.py").write_text("token = 'npm_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7cF0hL3nR6'\n")
    collected = collect(checkout)
    assert collected.left_out == {"a.py": HOLDS_TOKEN}
    assert collected.has_secret
