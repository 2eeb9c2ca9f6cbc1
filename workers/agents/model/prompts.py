"""Builds the prompt for each kind of work.

The system text holds who the model is (the role's prompt), how it must answer, and that file
contents are data. Everything from the repository is fenced by marks that its text can't hold.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.tasks import EditWork, MergeWork, PlanWork, ReviewWork, TestWork
from codeconvoy.workers.agents.contract import Context, Intent, Merge
from codeconvoy.workers.agents.model.default_prompts import DEFAULT_PROMPTS
from codeconvoy.workers.agents.model.delimiters import id_note, with_id
from codeconvoy.workers.agents.model.edit_format import Mismatch
from codeconvoy.workers.agents.model.fences import (
    delimiter_id,
    diff_part,
    feedback_parts,
    file_part,
    numbered_diff_part,
    numbered_file_part,
)
from codeconvoy.workers.agents.model.prompt_room import Fitting, map_part, others_part, too_long
from codeconvoy.workers.agents.model.region_format import how as regions_how
from codeconvoy.workers.agents.model.region_format import merged_charset, shown
from codeconvoy.workers.agents.model.repo_map.repo_map import budget
from codeconvoy.workers.agents.model.rework import Earlier, again_parts, earlier
from codeconvoy.workers.agents.prompt_parts import (
    DATA_NOTICE,
    KEEP_TESTS,
    arbitration_parts,
    describe_context,
    discussion_parts,
    fenced,
    report_parts,
    reviewer_focus,
    weakening_parts,
)
from codeconvoy.workers.agents.validators import writable
from codeconvoy.workers.git.writing.commit_text import subject_from
from codeconvoy.workers.llm.prompt import Prompt
from codeconvoy.workers.llm.provider import DEFAULT_MAX_OUTPUT_TOKENS, Message
from codeconvoy.workers.llm.providers.context_window import context_window
from codeconvoy.workers.merge.lines.regions import PartialMerge, Region
from codeconvoy.workers.merge.lines.regions import lines as byte_lines
from codeconvoy.workers.source_code import tokens
from codeconvoy.workers.source_code.charset import Charset
from codeconvoy.workers.weakening.source_tests import belongs_to_tests

MAX_PROMPT_CHARS = 400_000
"""The default limit on the characters of a whole prompt: about 100,000 tokens."""
MAX_SIDE_LINES = 400
"""The length of a diff that is shown only as background for the regions."""
MAX_AROUND = 10
"""Lines before and after a region."""

_BLOCKS = """Answer in text with blocks, each after a line that holds nothing but the file's path.

To change lines of a file:
path/to/file.py
<<<<<<< SEARCH
lines of the file, exactly as they are
=======
the lines that replace them
>>>>>>> REPLACE

To write a new file, or a file as a whole (without any line: an empty file):
path/to/new.py
<<<<<<< WHOLE
all of its lines
>>>>>>> WHOLE

To delete a file, only where the task asks for it:
path/to/old.py
<<<<<<< DELETE
>>>>>>> DELETE

Rules: a search is whole lines, copied character by character with their indentation, and must occur
exactly once in the file as it was shown: add lines around it until it does. All blocks refer to the
file as shown, not to each other's outcome, and no two change the same lines. Use no code fences and
no line numbers. Before the first block write one line `SUMMARY: ` with the commit message of your
whole change: a title of at most 72 characters, a full stop, and a sentence or two on why. If
nothing needs to be changed, answer with the line NO CHANGES instead."""

_ROUND = "This is round {} of the task."

VOTE_SCHEMA: Mapping[str, object] = {
    "type": "object",
    "properties": {
        "approved": {"type": "boolean"},
        "comments": {"type": "array", "items": {"type": "string"}},
    },
    "required": ["approved", "comments"],
    "additionalProperties": False,
}
_STRINGS = {"type": "array", "items": {"type": "string"}}
PLAN_SCHEMA: Mapping[str, object] = {
    "type": "object",
    "properties": {
        "tasks": {
            "type": "array",
            "items": {
                "type": "object",
                "properties": {
                    "role": {"type": "string"},
                    "path": {"type": "string"},
                    "goal": {"type": "string"},
                    "also": _STRINGS,
                    "reads": _STRINGS,
                },
                "required": ["role", "path", "goal", "also", "reads"],
                "additionalProperties": False,
            },
        }
    },
    "required": ["tasks"],
    "additionalProperties": False,
}
_VOTE = 'Answer with JSON only: {"approved": true or false, "comments": ["path:line: fault, remedy"]}.'
_PLAN = (
    'Answer with JSON only: {"tasks": [{"role": "...", "path": "...", "goal": "...", "also": [], '
    '"reads": []}]}.'
)


def prompt_limit(role: Role) -> int:
    """Return the characters allowed in a role's prompts: its option, or else the limit of its model.

    If the model's context window is known, room is left in it for two answers: the one that is asked for,
    and an earlier, unusable one that is shown to the model again.
    """
    if "max_prompt_chars" in role.options:
        return int(role.options["max_prompt_chars"])
    window = context_window(role.provider, role.model)
    if window is None:
        return MAX_PROMPT_CHARS
    answers = 2 * int(role.options.get("max_output_tokens", DEFAULT_MAX_OUTPUT_TOKENS))
    return min(MAX_PROMPT_CHARS, tokens.room(max(window - answers, window // 2)))


def build(context: Context, role: Role, limit: int = MAX_PROMPT_CHARS) -> Prompt:
    """Return the prompt for a task, with at most `limit` characters in its system text and message.

    Read-only files that don't fit are left out and named. The map gets the remaining room, up to its own
    limit.

    Raises:
        AgentError: the task's own parts do not fit, or its work is not for an agent.
    """
    turn = earlier(context)
    continued = _continuing_prompt(context, turn, role, limit) if turn is not None else None
    return continued or _first_prompt(context, role, limit)


def _continuing_prompt(context: Context, turn: Earlier, role: Role, limit: int) -> Prompt | None:
    """Return the prompt that continues from an earlier answer; None if the conversation does not fit."""
    parts = again_parts(context, context.former) if context.former is not None else []
    if context.task.round > 1:
        parts.append(_ROUND.format(context.task.round))
    if (mark := delimiter_id(context)) and not delimiter_id(turn.context):
        parts.append(id_note(mark))
    message = "\n\n".join(parts)
    try:
        first = _first_prompt(turn.context, role, limit - len(turn.answer) - len(message))
    except AgentError:
        return None
    before = (Message("user", first.message), Message("assistant", turn.answer))
    return replace(first, message=message, before=before)


def _first_prompt(context: Context, role: Role, limit: int) -> Prompt:
    mark = delimiter_id(context)
    match context.task.work:
        case EditWork() as work:
            parts = _edit(context, work)
            how = with_id(_BLOCKS, mark)
            schema = None
        case ReviewWork() as work:
            parts = _review(context, work)
            how = _VOTE
            schema = VOTE_SCHEMA
        case TestWork() as work:
            parts = _test(context, work)
            how = with_id(_BLOCKS, mark)
            schema = None
        case MergeWork() as work if context.merge is not None:
            parts = _merge(context, work, context.merge)
            how = regions_how(mark)
            schema = None
        case PlanWork() as work:
            parts = _plan(context, work)
            how = _PLAN
            schema = PLAN_SCHEMA
        case other:
            raise AgentError(f"no agent does {type(other).__name__}")
    system = "\n\n".join((role.prompt or DEFAULT_PROMPTS[role.kind], DATA_NOTICE, how))
    goal = "\n\n".join((f"Goal of the task:\n{context.task.goal}", *describe_context(context.task)))
    if context.task.round > 1:
        # Also so that the reply to an earlier round, which came to nothing, is not given once more.
        goal += f"\n\n{_ROUND.format(context.task.round)}"
    needed = "\n\n".join((goal, *parts))
    room = limit - len(system) - len(needed)
    if room < 0:
        raise too_long(context, limit - room, limit)
    others = others_part(context, room)
    mapped = Fitting()
    most = tokens.room(budget(role.options))
    if context.map is not None and most:
        mapped = map_part(context.map, others.shown, min(most, room - len(others.text)))
    message = f"{needed}{others.text}{mapped.text}"
    if len(system) + len(message) > limit:  # not even the names of what is left out fit
        raise too_long(context, len(system) + len(message), limit)
    return Prompt(system, message, schema, others.left_out, mapped.left_out)


def again(flaws: Sequence[Mismatch]) -> str:
    return (
        f"Nothing of your answer was applied:\n\n{_listed(flaws)}\n\n"
        "Give the whole answer again, corrected, in the same format."
    )


def whole(flaws: Sequence[Mismatch], paths: Iterable[str]) -> str:
    """Return the message for a model's last try: it lists the `flaws`, and asks for WHOLE blocks only."""
    return (
        f"Earlier answers with SEARCH blocks could not be applied:\n\n{_listed(flaws)}\n\n"
        "So do not use SEARCH blocks. Write each file that changes as one WHOLE block with all of its "
        f"lines, leaving nothing out. You may write only: {', '.join(paths)}."
    )


def _listed(flaws: Sequence[Mismatch]) -> str:
    return "\n".join(f"- {flaw.text}" for flaw in flaws)


def _edit(context: Context, work: EditWork) -> list[str]:
    also = [version for version in context.others if version.path in work.also]
    return [
        f"You may write only: {', '.join(writable(context))}.",
        *([KEEP_TESTS] if any(map(belongs_to_tests, writable(context))) else []),
        file_part("The file to edit", context.file),
        *(file_part("Another file that you may edit", version) for version in also),
        *feedback_parts("An earlier answer to this task was not accepted, because:", work.feedback),
    ]


def _review(context: Context, work: ReviewWork) -> list[str]:
    discussion = discussion_parts(work) if work.earlier_votes else ()
    arbitration = arbitration_parts(work.ballots) if work.ballots else ()
    if context.change is not None:
        return [
            f"Review this change, which was made for that goal. {reviewer_focus(context.task, work)}",
            numbered_diff_part("The change under review", context.change.diff),
            *discussion,
            *report_parts(context.change.report),
            *weakening_parts(context.change.weakened),
            *arbitration,
        ]
    return [
        f"Review this change of {context.file.path}. Look above all for: {work.lens}.",
        diff_part("The change under review", context.base, context.file),
        numbered_file_part("The file after the change", context.file),
        *discussion,
        *arbitration,
    ]


def _test(context: Context, work: TestWork) -> list[str]:
    present = [version for version in context.others if version.path == work.test_path]
    return [
        f"Write tests for {context.file.path} into the one file {work.test_path}.",
        *(["If no behaviour has changed, answer NO CHANGES."] if context.change is None else []),
        *([f"They are run with: {context.test_command}"] if context.test_command else []),
        *([] if context.import_root is None else [_import_note(context.file.path, context.import_root)]),
        file_part("The file to test", context.file),
        diff_part("What was changed in it", context.base, context.file)
        if context.change is None
        else fenced("The whole change, which the tests are for", context.change.diff),
        *(file_part("The test file as it is now", version) for version in present),
        *feedback_parts("An earlier test file for this task was not accepted, because:", work.feedback),
    ]


def _import_note(path: str, root: str) -> str:
    module = path.removeprefix(f"{root}/").removesuffix(".py").removesuffix("/__init__").replace("/", ".")
    folder = f"the repository's folder {root}" if root else "the top folder of the repository"
    return f"Import the file as `{module}`. Put {folder} on sys.path first: the project may not be installed."


def _merge(context: Context, work: MergeWork, merge: Merge) -> list[str]:
    """Return the regions, each with the lines around it, and what the sides are about."""
    partial = merge.partial
    charset = merged_charset(merge.partial)
    sides = (context.file, merge.theirs)
    return [
        f"Resolve the merge conflicts in {context.file.path}: {len(partial.regions)} in all. Say what "
        "becomes of each region, so that it does what both sides meant. Side 1 has landed, and side 2 is to "
        "land on top of it. All around the regions is merged already and stays as it is.",
        *(
            fenced(f"The changes of side {i}", "\n".join(dict.fromkeys(map(_format_intent, intents))))
            for i, intents in enumerate(merge.intents, 1)
        ),
        *(
            diff_part(f"All that side {i} changed", context.base, side, MAX_SIDE_LINES)
            for i, side in enumerate(sides, 1)
        ),
        *feedback_parts("git's own merge was refused:", [tried.reason for tried in work.tried[:1]]),
        *(part for region in partial.regions for part in _region(partial, charset, region)),
    ]


def _format_intent(intent: Intent) -> str:
    return f"- {subject_from(intent.summary or intent.goal) or intent.role}"


def _region(partial: PartialMerge, charset: Charset, region: Region) -> list[str]:
    number = region.number
    before = shown(charset, b"".join(byte_lines(partial.texts[number - 1])[-MAX_AROUND:]))
    after = shown(charset, b"".join(byte_lines(partial.texts[number])[:MAX_AROUND]))
    return [
        fenced(f"The lines before region {number}, which stay", before or "(the file starts here)"),
        fenced(f"Region {number} before both sides changed it", shown(charset, region.base) or "(no lines)"),
        *(
            fenced(f"Region {number} on side {i}", shown(charset, side) or "(no lines)")
            for i, side in enumerate(region.sides, 1)
        ),
        fenced(f"The lines after region {number}, which stay", after or "(the file ends here)"),
    ]


def _plan(context: Context, work: PlanWork) -> list[str]:
    return [
        "Plan that goal. A model does each task. It sees the task's `goal`, but not this one, and edits the "
        "file `path` and those in `also`. It is also shown the files in `reads`.",
        f"`role` chooses that model, and is one of: {', '.join(work.roles)}.",
        fenced("Existing files to choose from. A task may also create one.", "\n".join(work.files)),
    ]


def opening(prompt: Prompt, more: str = "") -> tuple[Message, ...]:
    """Return a prompt as chat messages: its earlier messages, then its user message with `more` appended.

    The system prompt is not included.
    """
    return (*prompt.before, Message("user", f"{prompt.message}\n\n{more}" if more else prompt.message))
