"""An edit that undoes what others have landed since a conversation began is put to its agent."""

import asyncio
from shutil import rmtree
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.admin.audit.overwritten_work import audit_undone
from codeconvoy.orchestrator.admin.audit.report import Check, Report
from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.carried import CarriedChange
from codeconvoy.schemas.proposals import UNKNOWN_START, Proposed, StoredResult, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.checks.hooks.runner import HookResult
from codeconvoy.workers.coding.rounds.agent_hooks import AgentHooks
from codeconvoy.workers.coding.rounds.drafts import _carried_draft
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.snapshots.update import FileChange
from tests.support.agents.agent_rounds import Agent, follow
from tests.support.extended import sampled
from tests.support.samples.git_repos import tree_of
from tests.support.worlds.checkout_world import as_agent, collect, edits, shell

TEXT = b"".join(b"line %d\n" % number for number in range(12))
FILES = {
    "d/a": TEXT,
    "d/b": b"other\n",
    "logo": b"\0 1",
    "empty": b"",
}
THEIRS = TEXT.replace(b"line 9\n", b"their words\n")
SHORTER = TEXT.replace(b"line 9\n", b"")
SWAPPED = TEXT.replace(b"line 8\nline 9\n", b"line 9\nline 8\n")
REPEATED = TEXT.replace(b"line 2\n", b"line 2\nline 2\n")
FROM_MEMORY = "sed 2s/.*/mine/ ../copy/a > d/a"
RESTORE = "rm -rf d; cp -r ../copy d; echo 1 > mine"


def mine(text):
    return text.replace(b"line 1\n", b"mine\n")


class Race:
    """An agent that has a copy of the folder `d`, and is resumed after others have landed."""

    def __init__(self, root, *changes, before=":"):
        self.agent = Agent(root, FILES)
        self.told = []
        self.agent.task = replace(self.agent.task, path="", work=EditWork(), terms=Terms())
        self.world, self.work = self.agent.world, self.agent.begin(lambda root: None)
        as_agent(self.work.checkout, f"cp -r d ../copy; {before}")
        for change in changes:
            files, mode = change if isinstance(change, tuple) else (change, Mode.FILE)
            self.world.edit(files, mode=mode, summary="Their purpose")
            follow(self.work)
        assert self.work.checkout.snapshot == len(changes)
        # As a search does. It is no proof that the agent knows the new files.
        as_agent(self.work.checkout, "grep -r needle --exclude-dir=.git . || :")

    def finish(self, *turns):
        """Run a script in each turn, and land the result. Return the branch's files."""
        scripts = list(turns)

        def take_turn(root):
            self.told.append(self.work.run.told)
            as_agent(self.work.checkout, scripts.pop(0))

        self.work.run.script = take_turn
        self.proposed = asyncio.run(self.work.complete(None))
        assert not scripts, "it has ended early"
        self.world.log.add(self.world.record(self.proposed, self.agent.task.task_id))
        assert audit(self.agent).clean
        tree = tree_of(self.agent.place.root / "repo", self.world.publish().branch)
        return {path: content for path, (_, content) in tree.items()}

    @property
    def undone(self):
        return [(one.path, one.change) for one in self.proposed.result.overlaps if one.is_undone]


def audit(agent):
    log = agent.world.log
    report = Report()

    async def read(offset):
        return log.records[offset].payload

    asyncio.run(audit_undone(report, agent.place.checkouts.files, "w", log.landed, read))
    return report


OUTDATED = {
    "a line": ([{"d/a": THEIRS}], FROM_MEMORY),
    "a deleted line": ([{"d/a": SHORTER}], FROM_MEMORY),
    "a line that was rewritten twice": (
        [{"d/a": TEXT.replace(b"line 9", b"first try")}, {"d/a": THEIRS}],
        FROM_MEMORY,
    ),
    "a line that came and went": (
        [{"d/a": TEXT + b"gone again\n"}, {"d/a": TEXT}],
        "(sed 2s/.*/mine/ d/a; echo gone again) > new; mv new d/a",
    ),
    "swapped lines": ([{"d/a": SWAPPED}], FROM_MEMORY),
    "a repeated line": ([{"d/a": REPEATED}], FROM_MEMORY),
    "a file that came back": ([{"d/a": None}, {"d/a": THEIRS}], FROM_MEMORY),
    "a rename": ([{"d/a": None, "e": THEIRS}], FROM_MEMORY),
    "a file that the agent renames": ([{"d/a": THEIRS}], f"{FROM_MEMORY}; mv d/a e"),
    "a folder from a copy": ([{"d/a": None, "d/c": THEIRS, "d/b": None, "d/new": b"new file\n"}], RESTORE),
    "a link": ([({"d/b": b"a"}, Mode.SYMLINK)], RESTORE),
    "a mode": ([({"d/a": TEXT}, Mode.EXECUTABLE)], f"rm d/a; {FROM_MEMORY}"),
    "a binary file": ([{"logo": b"\0 2"}], r"printf '\0 1' > logo; echo 1 > mine"),
    "an older commit": ([{"d/a": THEIRS}], "git reset -q --hard HEAD~1; echo 1 > mine"),
}


@pytest.mark.extended
@pytest.mark.parametrize("case", sampled(OUTDATED, 4))
def test_older_files_land_only_after_a_question(tmp_path, case):
    changes, script = OUTDATED[case]
    race = Race(tmp_path, *changes)
    race.finish(script, ":")
    assert "Their purpose" in race.told[1]
    assert (race.proposed.began, race.proposed.snapshot) == (0, len(changes))


def test_a_line_that_the_agent_has_removed_is_never_merged_back(tmp_path):
    race = Race(tmp_path, {"d/a": TEXT + b"print(password)\n"})
    assert race.finish("sed -i '2s/.*/mine/; /password/d' d/a", ":")["d/a"] == mine(TEXT)
    assert race.undone == [("d/a", 1)]


def test_a_program_without_a_conversation_is_not_asked(tmp_path):
    """It remembers no older files."""
    race = Race(tmp_path)
    agent = race.agent
    agent.store_draft(race.work, Proposed(snapshot=0, began=0, result=Worked()))
    agent.former = replace(agent.former, session=None)
    agent.world.edit({"d/a": THEIRS})
    turns = ["sed -i /their/d d/a"]
    agent.do_round(lambda root: shell(root, turns.pop()))
    assert [overlap.path for overlap in agent.former.proposal.payload.result.overlaps] == ["d/a"]
    assert audit(agent).clean


INNOCENT = {
    "their lines move": ({"d/a": TEXT + b"their words\n"}, "cp ../copy/a d/a; echo their words > e"),
    "renaming what they created": ({"new": TEXT + b"x\n"}, "mv new e"),
    "the next line": ({"d/a": THEIRS}, "sed -i 's/line 10/mine/' d/a"),
    "the line beside a deletion": ({"d/a": SHORTER}, "sed -i 's/line 10/mine/' d/a"),
    "the line beside swapped ones": ({"d/a": SWAPPED}, "sed -i 's/line 10/mine/' d/a"),
    "filling an empty file that they renamed": ({"empty": None, "e": b""}, "echo mine > e"),
    "a line that they copied": (
        {"d/a": TEXT.replace(b"line 2\n", b"line 2\nline 3\nline 2\n")},
        "sed -i 3s/.*/mine/ d/a",
    ),
    "appending to their line": ({"d/a": TEXT + b"theirs"}, "echo >> d/a; echo mine >> d/a"),
    "appending to their file": ({"new": b"theirs\n"}, "echo mine >> new"),
    "a file that they renamed": ({"d/a": None, "e": THEIRS}, "sed -i 2d e"),
    "renaming a file that they edited": ({"d/a": THEIRS}, "git mv d/a e"),
    "the mode of a file that they edited": ({"d/a": THEIRS}, "chmod +x d/a"),
}


@pytest.mark.extended
@pytest.mark.parametrize("case", sampled(INNOCENT, 4))
def test_edits_that_leave_their_lines_land_as_they_are(tmp_path, case):
    change, script = INNOCENT[case]
    race = Race(tmp_path, change)
    race.finish(script)
    assert {edit.path: edit.result for edit in race.proposed.edits} == {
        edit.path: edit.after for edit in collect(race.work.checkout).edits
    }
    assert not race.proposed.result.overlaps


ASKED = {
    "both create a file": ({"new": b"their words\n"}, "echo mine > new"),
    "their line": ({"d/a": THEIRS}, "sed 10s/.*/mine/ ../copy/a > d/a"),
    "a line that they deleted": ({"d/a": SHORTER}, "sed 10s/.*/mine/ ../copy/a > d/a"),
    "a search and replace": ({"d/a": THEIRS}, "sed -i s/their/our/ d/a"),
    "nothing but undoing": ({"d/a": THEIRS}, "cp ../copy/a d/a"),
    "a part of their change": (
        {"d/a": b"their first\n" + TEXT + b"their last\n"},
        "sed -i '/their last/d' d/a; echo 1 > mine",
    ),
    "edits under both names": ({"d/a": None, "e": TEXT}, f"echo more >> e; {FROM_MEMORY}"),
    "deleting what they edited": ({"d/a": THEIRS}, "rm d/a"),
    "editing what they deleted": ({"d/a": None}, FROM_MEMORY),
    "another file under the old name": ({"d/a": None, "e": TEXT}, "echo see e > d/a"),
    "another file under the new name": ({"d/a": None, "e": TEXT}, "echo mine > e"),
    "another binary file under the new name": ({"logo": None, "e": b"\0 1"}, r"printf '\0 3' > e"),
    "a binary file": ({"logo": b"\0 2"}, r"printf '\0 3' > logo"),
    "a file in place of their folder": ({"e/new": b"new\n"}, "rm -r e; echo mine > e"),
    "a folder in place of their file": ({"e": b"new\n"}, "rm e; mkdir e; echo mine > e/x"),
}


PARTLY_KEPT = ("a line that they deleted", "a part of their change")


@pytest.mark.extended
@pytest.mark.parametrize("case", sampled(ASKED, 4))
def test_an_agent_is_asked_once_with_its_files_as_it_left_them(tmp_path, case):
    change, script = ASKED[case]
    (tmp_path / "once").mkdir()
    once = Race(tmp_path / "once", change)
    as_agent(once.work.checkout, script)
    race = Race(tmp_path, change)
    race.finish(script, ":")
    assert "Their purpose" in race.told[1]
    assert {edit.path: edit.content for edit in race.proposed.edits} == edits(once.work.checkout)
    is_kept = case in (*PARTLY_KEPT, "another file under the old name")
    assert [number for _, number in race.undone] == ([] if is_kept else [1])


@pytest.mark.parametrize("is_unjudged", [False, True])
def test_a_stored_draft_keeps_its_question(tmp_path, is_unjudged):
    race = Race(tmp_path, {"new": b"their words\n"})
    as_agent(race.work.checkout, "echo mine > new")
    race.work.tools.writer = race.world.access.writer
    race.work.tools.redact = PATTERN_REDACTOR
    race.work._is_unjudged = is_unjudged
    agent = race.agent
    agent.former = asyncio.run(race.work.collect_draft())
    assert [overlap.is_undone for overlap in agent.former.proposal.payload.result.overlaps] == [True]
    agent.task = replace(agent.task, round=0)
    rmtree(race.work.checkout.path)
    found = []
    agent.do_round(lambda root: found.append((root / "new").read_text()))
    assert found == ["mine\n"]
    assert "+their words" in agent.told


def test_to_extend_work_that_the_agent_has_seen_costs_no_turn(tmp_path):
    race = Race(tmp_path, {"d/a": TEXT + b"their first\ntheir last\n"})
    race.finish("sed -i 's/their last/their last, and mine/' d/a")
    assert (len(race.told), race.undone, race.proposed.notices) == (1, [], ())


def test_a_line_that_is_joined_with_theirs_is_not_undone(tmp_path):
    race = Race(tmp_path, {"d/a": THEIRS})
    race.finish("sed 10s/.*/mine/ ../copy/a > d/a", "sed '10s/.*/their words, and mine/' ../copy/a > d/a")
    assert (len(race.told), race.undone, len(race.proposed.notices)) == (2, [], 1)


def test_the_notice_shows_their_lines(tmp_path):
    race = Race(tmp_path, {"new": b"their words\n"})
    files = race.finish("echo mine > new", "echo their words >> new")
    assert race.told[1].count("their words") == 1
    assert files["new"] == b"mine\ntheir words\n"


@pytest.mark.extended
def test_a_notice_of_many_files_fits_into_one_argument(tmp_path):
    race = Race(tmp_path, {f"d/{'long-name-' * 20}{number}": b"their words\n" for number in range(400)})
    race.finish("rm d/long*", "echo 1 > mine")
    assert len(race.told[1].encode()) < 128 * 1024
    assert " more: see " in race.told[1]


def test_a_draft_is_kept_if_its_files_can_t_be_compared(tmp_path, monkeypatch):
    async def fail(made):
        raise KeyError("no error")

    race = Race(tmp_path)
    as_agent(race.work.checkout, "echo 1 > mine")
    monkeypatch.setattr(race.work.others, "reconcile", fail)
    kept = asyncio.run(race.work._reconcile_draft(collect(race.work.checkout)))
    assert [edit.path for edit in kept.collected.edits] == ["mine"]


def test_a_notice_allows_nothing_for_later_changes(tmp_path):
    race = Race(tmp_path, {"d/a": THEIRS})
    as_agent(race.work.checkout, "cp ../copy/a d/a")
    asyncio.run(
        race.work.others.hand_back(asyncio.run(race.work.others.reconcile(collect(race.work.checkout))))
    )
    race.world.edit({"d/a": b"their later words\n" + THEIRS})
    follow(race.work)
    files = race.finish("cp ../copy/a d/a", "sed -i '1i their later words' d/a")
    assert files["d/a"] == b"their later words\n" + TEXT
    assert race.undone == [("d/a", 1)]


@pytest.mark.extended
def test_a_return_to_an_outdated_branch_undoes_nothing_unasked(tmp_path):
    race = Race(tmp_path, {"theirs": b"1\n"}, before="c mine; git switch -c try")
    as_agent(race.work.checkout, "git switch convoy-work; git branch -D try")
    race.world.edit({"later": b"1\n"})
    follow(race.work)
    assert race.finish(":", "echo 1 > theirs").keys() >= {"mine", "theirs", "later"}


def test_a_copy_does_not_erase_unseen_the_file_that_others_have_moved_to_its_name(tmp_path):
    race = Race(tmp_path, {"d/b": None}, {"d/a": None, "d/b": TEXT})
    files = race.finish(RESTORE, "mv d/a d/b")
    assert "They renamed d/a to d/b." in race.told[1]
    assert (files.get("d/a"), files["d/b"]) == (None, TEXT)


def test_a_new_ignore_rule_of_others_drops_no_file_of_the_agent(tmp_path):
    race = Race(tmp_path, before="echo 1 > early.json")
    race.world.edit({"d/a": THEIRS})
    race.world.edit({".gitignore": b"*.json\n"})
    follow(race.work)
    assert race.finish("echo 1 > mine").keys() >= {"early.json", ".gitignore"}


def test_markers_that_stay_never_land(tmp_path):
    with pytest.raises(AgentError, match="conflict marker"):
        Race(tmp_path, {"new": b"theirs\n"}).finish("echo '<<<<<<< yours' > mine", ":", ":")


def test_no_parser_judges_an_agent_s_own_edit(tmp_path):
    script = "echo 'def (' > a.py; echo 'x = y' > b.py; echo { > a.json; echo = > a.toml; echo '{{' > a.yml"
    assert Race(tmp_path, {"new": b"theirs\n"}).finish(script).keys() >= {"a.py", "b.py", "a.json", "a.yml"}


@pytest.mark.parametrize(("began", "count"), [(0, 1), (1, 0), (UNKNOWN_START, 0)])
def test_the_audit_counts_a_change_that_undid_concurrent_work_without_a_notice(tmp_path, began, count):
    race = Race(tmp_path, {"d/a": THEIRS})
    race.work.others.began = 1  # as a worker that has forgotten where the turn began
    race.work.run.script = lambda root: as_agent(race.work.checkout, FROM_MEMORY)
    proposed = replace(asyncio.run(race.work.complete(None)), began=began)
    race.world.log.add(race.world.record(proposed, "careless"))
    assert audit(race.agent).found[Check.UNDONE] == count


STALE_MOVE = "head -6 ../copy/a > d/a; tail -6 ../copy/a > e"


@pytest.mark.extended
@pytest.mark.parametrize("theirs", [THEIRS, SHORTER], ids=["edited", "deleted"])
def test_the_audit_finds_a_move_from_memory(tmp_path, theirs):
    race = Race(tmp_path, {"d/a": theirs})
    race.work.others.began = 1
    race.work.run.script = lambda root: as_agent(race.work.checkout, STALE_MOVE)
    proposed = replace(asyncio.run(race.work.complete(None)), began=0)
    race.world.log.add(race.world.record(proposed, "careless"))
    assert audit(race.agent).found[Check.UNDONE] == 1


@pytest.mark.extended
@pytest.mark.parametrize(("reply", "altered"), [("sed -i /9/d e", []), (":", [("d/a", 1)])])
def test_a_move_from_memory_lands_only_after_a_question(tmp_path, reply, altered):
    race = Race(tmp_path, {"d/a": SHORTER})
    race.finish(STALE_MOVE, reply)
    assert "d/a: You moved code from this file to e." in race.told[1]
    assert "-line 9" in race.told[1]
    assert race.undone == altered


def with_hook(race, content):
    """Give the agent a hook that writes `d/a`, as a generator does."""

    async def run(before, after):
        return HookResult(
            edits=[FileChange("d/a", before.files["d/a"], Entry(blob=blob_id(content)), content)]
        )

    race.work._judge._hooks = AgentHooks(
        [SimpleNamespace(hooks="generate", run=run)], lambda path: True, print
    )
    return race


def test_a_hook_removes_the_work_of_others_only_after_a_notice(tmp_path):
    race = with_hook(Race(tmp_path, {"d/a": THEIRS}), mine(SHORTER))
    assert race.finish("echo 1 > mine", "git checkout -q HEAD d/a")["d/a"] == mine(SHORTER)
    assert "their words" in race.told[1]
    assert "pre-commit hook" in race.told[1]
    assert race.undone == [("d/a", 1)]


def test_a_hook_that_keeps_the_work_of_others_costs_no_turn(tmp_path):
    race = with_hook(Race(tmp_path, {"d/a": THEIRS}), mine(THEIRS))
    assert race.finish("echo 1 > mine")["d/a"] == mine(THEIRS)


@pytest.mark.extended
def test_an_entry_keeps_the_heading_of_a_goal_that_came_and_was_dropped_during_the_turn(tmp_path):
    log = b"# Log\n\n%s## 1.0\n- The start\n"
    race = Race(tmp_path, *({"log.md": log % text} for text in (b"", b"## New\n- Add color\n\n", b"")))
    own = log % b"## New\n- Add size\n\n"
    assert race.finish(f"printf '{own.decode()}' > log.md")["log.md"] == own
    assert not race.proposed.result.overlaps


@pytest.mark.extended
def test_a_retry_in_another_workspace_knows_the_dropped_work_that_had_reached_its_agent(tmp_path):
    race = Race(tmp_path, {"d/a": THEIRS})
    proposed = Proposed(snapshot=1, began=0, result=Worked())
    draft = StoredResult(
        proposal=race.world.record(proposed, "mine"), session=race.work.run.conversation.read({})
    )
    draft = replace(draft, proposal=replace(draft.proposal, workspace="former"))
    rebased = asyncio.run(race.agent.place.checkouts.rebase(draft, "w", 0))
    assert {file.path: file.content for file in rebased.draft.session.known} == {"d/a": THEIRS}


CALLER = b"from . import keys\n\ndef has_kwargs(key):\n    return keys._kwmark[0] in key\n"
RENAME = "sed -i s/_kwmark/_KWMARK/ *.py"


class Renamer:
    """An agent that has landed a rename, and goes on with its conversation in later rounds."""

    def __init__(self, root):
        self.base = {"keys.py": b"_kwmark = 1\n"}
        self.agent = Agent(root, self.base)
        self.agent.task = replace(self.agent.task, path="", work=EditWork(), terms=Terms())
        self.take_turns(RENAME)

    def take_turns(self, *turns):
        """Do a round of exactly these turns. Return the files in which work is reported as altered."""
        scripts = list(turns)
        self.agent.do_round(lambda root: shell(root, scripts.pop(0)))
        assert not scripts
        assert audit(self.agent).clean
        return [one.path for one in self.agent.former.proposal.payload.result.overlaps if one.is_undone]

    def update(self, files):
        """Reset the workspace to a base with further files, and hand the last change to its author."""
        agent = self.agent
        log = agent.world.log
        last = log.landed[-1]
        paths = tuple(file.path for file in last.files)
        self.base |= files
        agent.world.edit({path: self.base[path] for path in (*paths, *files)})
        agent.task = replace(agent.task, task_id=f"update-{last.number}", round=1, former=None)
        agent.place.root = agent.place.root / agent.task.task_id
        agent.place.root.mkdir()
        carried = CarriedChange(
            workspace="w", change=last.number, paths=paths, job_id="", author=TaskSpec(role="a"), cause=""
        )
        tools = SimpleNamespace(
            workspaces=log, checkouts=agent.place.checkouts, writer=agent.world.access.writer
        )
        agent.former = asyncio.run(_carried_draft(tools, agent.task, carried, agent.former))


@pytest.mark.extended
def test_a_rename_reaches_the_new_callers_of_two_updates_without_a_notice(tmp_path):
    renamer = Renamer(tmp_path)
    for path, caller in {"new.py": CALLER, "a.py": b"x = 1\nprint(_kwmark)\n"}.items():
        renamer.update({path: caller})
        assert renamer.take_turns(RENAME) == []
        assert renamer.agent.content(path) == caller.replace(b"_kwmark", b"_KWMARK")
    renamer.update({"news": b"1\n"})
    renamer.take_turns(
        "echo 'x = 1' > a.py", "git checkout -q HEAD a.py; touch b"
    )  # from memory: `sed` has shown it nothing
    assert b"print" in renamer.agent.content("a.py")


@pytest.mark.extended
def test_the_next_update_repeats_no_notice_and_protects_newer_work(tmp_path):
    renamer = Renamer(tmp_path)
    renamer.update({"new.py": CALLER + TEXT})
    assert renamer.take_turns(*["sed -i /_kwmark/d new.py"] * 2) == []
    settled = renamer.agent.content("new.py")
    renamer.update({"new.py": CALLER + THEIRS})
    assert (
        renamer.take_turns(f"printf '{settled.decode()}' > new.py", "sed -i 's/line 9/their words/' new.py")
        == []
    )
    assert renamer.agent.content("new.py") == settled.replace(TEXT, THEIRS)


@pytest.mark.extended
def test_a_follow_up_edits_work_that_landed_before_its_round_without_a_notice(tmp_path):
    renamer = Renamer(tmp_path)
    renamer.agent.world.edit({"new.py": CALLER})
    assert renamer.take_turns("sed -i s/0/1/ new.py") == []
    assert renamer.agent.content("new.py") == CALLER.replace(b"0", b"1")
