"""Opens a job's result or a task's draft in a worktree, and makes the user's edits there the task's draft."""

import asyncio
import os
import shlex
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pygit2
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.uncommitted import WorkingTree
from codeconvoy.orchestrator.actions.project.worktrees import Worktree, WorktreeVersion
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import find_root
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.results.job_result import read_job_changes
from codeconvoy.orchestrator.views.results.result_commit import result_commit
from codeconvoy.orchestrator.views.tasks.drafts import STOP_SECONDS, protected_edits
from codeconvoy.orchestrator.views.titles import subject_of
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.parts.named_checks import shell_line
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.proposals import IN_GIT, Edit, Proposed, StoredResult
from codeconvoy.schemas.results import MAX_ANSWER_CHARS, Worked
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.agents.size_limits import excess_of
from codeconvoy.workers.checkouts.checkouts import Checkouts, file_change, has_landed
from codeconvoy.workers.coding.programs.conversations import conversation_for_user, with_users_words
from codeconvoy.workers.coding.programs.personal.copies import PersonalCopies
from codeconvoy.workers.coding.programs.personal.lost_guards import skips_guards
from codeconvoy.workers.coding.programs.restrictions.in_worktree import worktree_options
from codeconvoy.workers.coding.rounds.stacked_drafts import unstack_draft
from codeconvoy.workers.credentials.redact import find_tokens
from codeconvoy.workers.git.pruned import open_base
from codeconvoy.workers.git.source import FETCH, Local, locate
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.machine.operating_system import is_in_container
from codeconvoy.workers.result.identity import read_followed
from codeconvoy.workers.runtime.projection.task_records import latest_draft
from codeconvoy.workers.snapshots.snapshots import Snapshots
from codeconvoy.workers.snapshots.update import with_edits
from codeconvoy.workers.tasks.redact_results import clean_text, redact_payload

_NAMED = 10
_LACKS_RESULT = (
    "It does not have this result. There, save your commits with `git branch NAME && git switch --detach`, "
    "and your edits with `git stash -u`. Move any ignored file that the result adds. Then open it again"
)
_NO_SANDBOX = "There is no sandbox: your own hooks and git filters may call a script that agents have changed"


@dataclass(frozen=True, slots=True)
class Opened:
    """A worktree with the result of a job, or with the draft of a task."""

    job_id: str
    """The job's id."""
    task_id: str
    """The task whose draft it has; empty for the result of the job."""
    path: Path
    """The worktree's directory."""
    command: str
    """The shell command that continues the agent's conversation there; empty if there is none."""
    held_back: tuple[str, ...]
    """The hooks and settings that agents have changed. The worktree has them as they were before."""
    notes: tuple[str, ...]
    """Sentences about what the worktree lacks."""
    goal_id: str = ""
    """The id of the task's goal; empty for the result of the job."""
    test_command: str = ""
    """The shell command that installs the project there and runs its check; empty if the job has neither."""
    trusting_command: str = ""
    """Set instead of `command` if guards need the project's settings, which may run agents' files."""


async def open_job(fleet: Fleet, job: JobState, data: Path, here: Path) -> Opened:
    """Check out a job's result, which `convoy apply` would merge, in a git worktree for `convoy open`.

    `data` is the fleet's directory. For a job on a remote repository, the folder `here` must be in a clone.

    Raises:
        BadInput: the job has published nothing, or its repository is not on this machine.
    """
    changes = await read_job_changes(fleet, job)
    short = changes.jobs[0].job_id[:SHORT_ID]
    if changes.workspace is None or not changes.own:
        raise BadInput("job", f"nothing of {short} is ready", f"Open one of its tasks: convoy tasks {short}")
    base = changes.workspace.base
    worktree = Worktree.of_result(data, base)

    def write() -> Opened:
        source = open_base(base, fleet.cache)
        repository = _find_repository(base, here)
        commit, notes = result_commit(changes, source)
        _fetch(repository, source.repo.path, commit)
        version = WorktreeVersion(base.commit, commit, commit)
        held_back, more = _open(worktree, repository, version, is_result=True)
        notes = (*changes.notes, *notes, *more, *_describe_edits_left(repository))
        tests = _test_command(worktree, base, base.prepare or "")
        return Opened(job.job_id, "", worktree.path, "", held_back, notes, test_command=tests)

    return await asyncio.to_thread(write)


def _test_command(worktree: Worktree, base: Base, prepare: str) -> str:
    check = shell_line(base.check)
    steps: list[tuple[str, ...]] = [("sh", "-c", step) for step in (prepare, check) if step]
    if check and base.gate and base.gate.services:  # only a sandbox has them
        steps = [("convoy", "shell", "--include-uncommitted", "--prepare", prepare, check)]
    enter = ("cd", str(_start_directory(worktree.path, base.directory)))
    return " && ".join(map(shlex.join, (enter, *steps))) if steps else ""


def _describe_edits_left(repository: Path) -> Iterator[str]:
    """Yield a note for each worktree of a job or a task with the user's work, which no result gets."""
    for older in Worktree.all_of(pygit2.Repository(str(repository))):
        with suppress(BadInput):  # a worktree that can't be read is no reason to refuse
            if older.is_of_one_job and older.has_unsaved_work():
                files = first_names(older.edited_files(), _NAMED) or "commits that no branch has"
                yield f"This worktree lacks the edits that you have left in {older.path}: {files}"


async def open_task(fleet: Fleet, state: TaskState, data: Path, here: Path) -> Opened:
    """Check out the unfinished edits of a task that is not running in a git worktree, for `convoy open`.

    Also write the agent's conversation to a session file, so that the user can resume it in their own coding
    agent, such as Claude Code.
    """
    task = state.task
    worktree = Worktree.of_task(data, state.task)
    stored, draft = await _read_draft(fleet, state)
    base, repository, version = await _import_draft(fleet, stored.proposal.workspace, draft, here)
    held_back, notes = await asyncio.to_thread(_open, worktree, repository, version)
    if paths := [file.path for file in stored.left_out]:
        remedy = f"convoy task show {task.goal_id[:SHORT_ID]} --diff"
        notes += (
            f"The worktree lacks edits that can't be kept, in {first_names(paths, _NAMED)}. See: {remedy}",
        )
    install = partial(_install_conversation, stored, repository, worktree.path, task.directory)
    command, guards_in = await asyncio.to_thread(install)
    if guards_in:
        notes += (f"The guards in {guards_in} work only if your program loads the project's settings",)
    if command:
        notes += (_NO_SANDBOX,)
    tests = _test_command(worktree, base, task.prepare)
    safe, trusting = ("", command) if guards_in else (command, "")
    return Opened(
        task.job_id, task.task_id, worktree.path, safe, held_back, notes, task.goal_id, tests, trusting
    )


async def hand_back(fleet: Fleet, state: TaskState, worktree: Worktree) -> None:
    """Store the user's work in a worktree of `convoy open` as the draft of a stopped task.

    The draft gets the worktree's files and commit messages. The task's next round proposes that draft, and
    runs the agent only if it finds a fault.

    Raises:
        BadInput: the edits can't land, or conflict with the agent's.
    """
    task = state.task
    user = user_name()
    stored, draft = await _read_draft(fleet, state)
    workspace = stored.proposal.workspace
    base, _, version = await _import_draft(fleet, workspace, draft, worktree.path)
    edited = await asyncio.to_thread(worktree.commit)
    merged = await asyncio.to_thread(worktree.merge_edits, edited, version)
    edits = await asyncio.to_thread(_read_edits, worktree.path, version, merged)
    for index, edit in enumerate(edits):
        versions = await fleet.workspaces().versions(workspace, edit.path)
        offset = next((file.offset for file in reversed(versions) if file.entry == edit.base), IN_GIT)
        edits[index] = replace(edit, found_at=offset)
    # The user has taken over what they asked of the agent. The retry itself adds a message in two cases.
    delivered = task.last_message
    if state.question is not None or state.status is TaskStatus.DONE:
        delivered += 1
    result = draft.result if isinstance(draft.result, Worked) else Worked()
    written = await asyncio.to_thread(worktree.new_messages, base.ref)
    users_message = clean_text("\n\n".join((stored.users_message, *written)).strip(), fleet.redact)
    message = users_message
    files = {edit.path: edit.result for edit in edits}
    is_intact = all((edit.path, edit.result) in files.items() for edit in draft.edits)
    if is_intact and (draft.edits or not written):  # the draft's message is still true
        message = f"{message}\n\n{draft.message.removeprefix(stored.users_message).strip()}".strip()
    if by_user := await asyncio.to_thread(worktree.edited_files):
        did = f"{user} has edited the work by hand, in {first_names(by_user, _NAMED)}.\n\n{users_message}"
        outdated = result.report or task.report or AgentReport()
        earlier = tuple(filter(None, (str(replace(outdated, memory=frozendict())), *outdated.earlier)))
        report = AgentReport(did=did.strip(), earlier=earlier, memory=outdated.memory)
        result = replace(result, report=report, summary="", reply="")
    draft = replace(
        draft,
        edits=tuple(edits),
        began=draft.snapshot,
        notices=(),
        result=replace(result, delivered=delivered),
        message=message,
        summary=message.partition("\n")[0],
    )
    if excess := excess_of(draft):
        raise BadInput("worktree", f"its edits are too large: {excess}", "Remove or ignore generated files")
    if paths := protected_edits(task, draft):
        reason = f"its edits change {first_names(paths, _NAMED)}, which the job protects"
        raise BadInput("worktree", reason, f"Restore these files in {worktree.path}")
    writer = fleet.writer(f"client/{user}")
    payload = redact_payload(draft, fleet.redact)
    record = writer.of_round(workspace, task.job_id, task.task_id, stored.proposal.round, payload)
    session = stored.session and replace(stored.session, known=())
    by_hand = replace(stored, proposal=record, session=session, objection="", edited_by=user, began_at=0)
    await writer.store_draft(replace(by_hand, users_message=users_message))
    await asyncio.to_thread(worktree.mark_saved, edited)


async def hand_back_conversation(fleet: Fleet, task: Task, worktree: Worktree) -> bool:
    """Add what the user has discussed with their own coding agent in a worktree to a stopped task's draft.

    Return whether the draft's conversation has changed.
    """
    stored = await _read_final_draft(fleet, task)
    if stored is None or stored.session is None:
        return False
    directory = _start_directory(worktree.path, task.directory)
    if (copy := conversation_for_user(stored.session, directory, os.environ)) is None:
        return False
    clean = partial(clean_text, redact=fleet.redact, limit=MAX_ANSWER_CHARS)
    try:
        session = await asyncio.to_thread(with_users_words, stored.session, copy, directory, clean)
    except OSError as error:
        raise BadInput(error.filename, f"it can't be read: {error.strerror}", "Move it away") from error
    if session != stored.session:
        await fleet.writer(f"client/{user_name()}").store_draft(replace(stored, session=session))
    return session != stored.session


async def _read_final_draft(fleet: Fleet, task: Task) -> StoredResult | None:
    """Return the draft that a task has stored.

    Raises:
        Unavailable: its agent still runs, so the stored draft may lack its last edits.
    """
    activities = fleet.activities()
    await activities.wait_until_ended([task.task_id], STOP_SECONDS)
    if await activities.read([task.task_id]):
        raise Unavailable("agent", f"it has not stopped within {STOP_SECONDS:.0f} s", "Try again in a moment")
    return await latest_draft(fleet.records(), task)


async def _read_draft(fleet: Fleet, state: TaskState) -> tuple[StoredResult, Proposed]:
    """Return a task's draft or, if that has landed or is missing, the newest snapshot without edits."""
    task = state.task
    workspaces = fleet.workspaces()
    stored = await _read_final_draft(fleet, task)
    if stored is not None:
        stored = await unstack_draft(Checkouts(fleet.files()), fleet.records(), stored)
    round_ = task.round
    if state.status is TaskStatus.DONE:
        round_ += 1  # a round that has not landed
    if stored is not None and isinstance(draft := stored.proposal.payload, Proposed):
        record = stored.proposal
        is_finished = state.status is TaskStatus.DONE and not stored.edited_by
        if not (
            is_finished or has_landed(record, await workspaces.changes(record.workspace, draft.snapshot))
        ):
            return replace(stored, proposal=replace(record, round=round_)), draft
    newest = (await workspaces.snapshot(task.workspace, (), max(task.after, state.change))).number
    message = f"Edit by hand: {subject_of(task)}" if state.status is TaskStatus.DONE else ""
    draft = Proposed(snapshot=newest, terms=task.terms, result=Worked(), role=task.role, message=message)
    record = fleet.writer("client").of_round(task.workspace, task.job_id, task.task_id, round_, draft)
    session = stored.session if stored else None
    return StoredResult(proposal=record, is_draft=True, session=session), draft


async def _import_draft(
    fleet: Fleet, workspace: str, draft: Proposed, here: Path
) -> tuple[Base, Path, WorktreeVersion]:
    """Write a draft and its snapshot as commits to the user's repository. Return their base, too."""
    view = await read_followed(fleet.workspaces(), workspace)
    if view is None:
        raise BadInput("TASK", f"its workspace {workspace!r} is gone", "Start a new job")
    snapshot = await Snapshots(fleet.files()).read(workspace, draft.snapshot)

    def write() -> tuple[Base, Path, WorktreeVersion]:
        repository = _find_repository(view.base, here)
        head = snapshot.commit()
        edited = with_edits(snapshot, [file_change(edit, snapshot) for edit in draft.edits])
        commit = edited.commit(head, subject="Draft on snapshot")
        _fetch(repository, snapshot.history.store.repo.path, commit)
        return view.base, repository, WorktreeVersion(snapshot.history.heads[0], head, commit)

    return await asyncio.to_thread(write)


def _find_repository(base: Base, here: Path) -> Path:
    if isinstance(location := locate(base.repository), Local) and location.path.is_dir():
        return location.path
    root = find_root(here.absolute())
    if not (root / ".git").exists() or base.commit not in pygit2.Repository(str(root)):
        remedy = f"Run this in an up-to-date clone of {base.repository}"
        raise BadInput("repository", f"{root} lacks {base.commit[:12]}, on which the job builds", remedy)
    return root


def _fetch(repository: Path, source: str, commit: str) -> None:
    if commit not in pygit2.Repository(str(repository)):
        WorkingTree(repository, "repository").git("fetch", *FETCH, "--", source, commit)


def _open(
    worktree: Worktree, repository: Path, version: WorktreeVersion, *, is_result: bool = False
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the files that are held back, and notes."""
    held_back, is_current = worktree.open(repository, version, carries_edits=is_result)
    notes = [] if is_current else ["The worktree has edits of yours, so it stays as it is"]
    if is_result and not is_current:
        notes.append(_LACKS_RESULT)
    if held_back:
        notes.append(
            f"Changes of hooks and settings are held back: "
            f"{first_names(held_back, _NAMED)}. See them there: git diff -R {version.files[:12]}"
        )
    return tuple(held_back), tuple(notes)


def _start_directory(worktree: Path, folder: str) -> Path:
    directory = (worktree / folder).resolve()
    return directory if directory.is_dir() and directory.is_relative_to(worktree) else worktree


def _install_conversation(stored: StoredResult, clone: Path, worktree: Path, folder: str) -> tuple[str, str]:
    """Write the session file, unless the user has it already.

    Return the command that resumes it, and a file whose guards make that command load the project's settings.
    """
    directory = _start_directory(worktree, folder)
    session = stored.session
    conversation = conversation_for_user(session, directory, os.environ) if session else None
    if conversation is None or (personal := conversation.preset.personal) is None:
        return "", ""
    preset = conversation.preset
    root = pygit2.Repository(str(clone)).workdir or ""
    copies = PersonalCopies(personal, preset.login, os.environ, root)
    options = worktree_options(preset, copies, worktree, directory, skips_guards=skips_guards(os.environ))
    file = conversation.file
    steps = [f"cd {shlex.quote(str(directory))}", shlex.join((*conversation.argv, *options.arguments))]
    if is_in_container():
        # The user's home can't be written from here. git deletes this folder with the worktree.
        file = Path(pygit2.Repository(str(worktree)).path, file.name)
        copy = f'to={conversation.file_in_shell}; mkdir -p "${{to%/*}}"; test -e "$to" || cp "$0" "$to"'
        steps.insert(0, shlex.join(["sh", "-c", copy, str(file)]))
    try:
        if not file.exists():
            file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            file.touch(mode=0o600)
            file.write_bytes(conversation.content)
    except OSError as error:
        reason = f"it can't be written: {error.strerror}"
        raise BadInput(str(file), reason, f"Correct that. The draft is in {worktree}") from error
    return " && ".join(steps), options.guards_in


def _read_edits(worktree: Path, version: WorktreeVersion, commit: str) -> list[Edit]:
    """Return the edits of a commit over a version's snapshot.

    Raises:
        BadInput: a file can't land, or has a new access token, which must not reach the log.
    """
    repo = pygit2.Repository(str(worktree))
    edits = []
    for path, sides in changed_files(repo, version.head, commit).items():
        if not is_normal(path) or any(side and side.mode is Mode.SUBMODULE for side in sides):
            raise BadInput("worktree", f"{path!a} is a submodule, or its name is not portable", "Restore it")
        before, after = (repo[side.blob].read_raw() if side else None for side in sides)
        if any(token not in (before or b"") for token in find_tokens(after or b"")):
            raise BadInput(
                "worktree", f"{path!r} holds an access token", "Remove it, or let git ignore the file"
            )
        edits.append(Edit(path=path, base=sides[0], result=sides[1], content=after))
    return edits
