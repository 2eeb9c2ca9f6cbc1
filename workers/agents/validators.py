"""Checks answers of agents before they count.

A validator describes the flaws of an answer so that a model can act on them. It never repairs an answer. The
standard ones refuse typical mistakes of models: files outside the task, emptied files and lost definitions. A
role may add its own (option `validators`).
"""

import ast
import re
from collections.abc import Callable, Mapping, Sequence
from itertools import chain, islice
from pathlib import PurePosixPath
from platform import python_version

from codeconvoy.schemas.job.scheduling.task_graph import order_problems
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES
from codeconvoy.schemas.roles import RoleKind
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.schemas.topics import MAX_TASKS_PER_JOB
from codeconvoy.workers.agents.contract import Answer, Context, Edits, Plan, Vote
from codeconvoy.workers.agents.prompt_parts import INTENDED
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.validation import validate
from codeconvoy.workers.merge.validation.losses import find_loss
from codeconvoy.workers.source_code.definitions import asks_for_blank, dropped, mentioned
from codeconvoy.workers.source_code.python_tree import NOT_PYTHON, python_tree

DROPPED = "DROPPED:"
"""Marks a summary whose answer leaves something out on purpose."""
_KEEP_OR_DROP = f"Bring it in, or write {DROPPED} and the reason into the summary."
MAX_NAMES = 20
"""The most names that one objection lists."""
_ANSWERS: Mapping[RoleKind, type[Answer]] = {
    RoleKind.EDIT: Edits,
    RoleKind.TEST: Edits,
    RoleKind.MERGE: Edits,
    RoleKind.REVIEW: Vote,
    RoleKind.PLAN: Plan,
}

Validator = Callable[[Context, Answer], tuple[str, ...]]
"""Returns the objections to an answer; none if the answer is acceptable."""


def objections(context: Context, answer: Answer, validators: Sequence[Validator]) -> tuple[str, ...]:
    """Return the objections of all validators."""
    return tuple(chain.from_iterable(validator(context, answer) for validator in validators))


def writable(context: Context) -> dict[str, bytes | None]:
    """Return the files that the task may write, as the agent was shown them; None is an absent one."""
    shown = {version.path: version.content for version in (*context.others, context.file)}
    return {path: shown.get(path) for path in context.task.writable}


def right_kind(context: Context, answer: Answer) -> tuple[str, ...]:
    if context.kind is None:
        return (f"No agent does {type(context.task.work).__name__}.",)
    wanted = _ANSWERS[context.kind]
    if isinstance(answer, wanted):
        return ()
    return (f"The answer must be {wanted.__name__.lower()}.",)


def within_task(context: Context, answer: Answer) -> tuple[str, ...]:
    """Require that edits touch only the task's files, each once, and delete no test file."""
    if not isinstance(answer, Edits):
        return ()
    allowed = writable(context)
    paths = [file.path for file in answer.files]
    flaws = [f"{path[:200]!r} is not a file of this task." for path in paths if path not in allowed]
    if len(set(paths)) < len(paths):
        flaws.append("A file is answered twice.")
    if context.kind is RoleKind.TEST and any(file.content is None for file in answer.files):
        flaws.append("The test file must not be deleted.")
    return tuple(flaws)


def not_emptied(context: Context, answer: Answer) -> tuple[str, ...]:
    """Require that no file becomes blank unless the task asks for that. Deleting a file is explicit."""
    task = context.task
    feedback = task.feedback if context.kind is RoleKind.EDIT else ()
    asked = "\n".join((task.goal, *feedback))
    theirs = context.merge.theirs.content if context.merge is not None else None
    if theirs is not None and _blank(theirs):
        return ()  # the other side has emptied it
    return tuple(
        f"{path!r} would be blank, and the task does not ask for that. To delete it, say so."
        for path, content, base in _written(context, answer)
        if _blank(content) and base is not None and not _blank(base) and not asks_for_blank(path, asked)
    )


def not_too_large(context: Context, answer: Answer) -> tuple[str, ...]:
    return tuple(
        f"{path!r} would have {len(content)} bytes, over the limit of {MAX_PROPOSAL_BYTES}."
        for path, content, _ in _written(context, answer)
        if len(content) > MAX_PROPOSAL_BYTES
    )


def python_parses(context: Context, answer: Answer) -> tuple[str, ...]:
    """Return an objection for each Python file that an answer leaves with a new syntax error.

    The file may be a fixture, or for a newer Python than the worker's. So there is no objection if the
    summary has `INTENDED:`, or if the gate's check will judge the file.
    """
    if not isinstance(answer, Edits) or context.task.terms.is_gated or INTENDED in answer.summary:
        return ()
    return tuple(
        f"{path!r} does not parse as Python {python_version()}: {error}. Correct it. If it is right for this "
        f"project, answer with it again, and write {INTENDED} and the reason into the summary."
        for path, content, base in _written(context, answer)
        if path.endswith((".py", ".pyi"))
        and (error := syntax_error(content))
        and (base is None or not syntax_error(base))
    )


def keeps_definitions(context: Context, answer: Answer) -> tuple[str, ...]:
    """Require that an edit drops no definition that the task does not mention. It may move one."""
    if not isinstance(answer, Edits) or context.kind is not RoleKind.EDIT:
        return ()
    asked = [context.task.goal, *context.task.feedback]
    flaws = list[str]()
    # Of a file that would be blank `not_emptied` speaks.
    after = {f.path: f.content for f in answer.files if f.content is None or not _blank(f.content)}
    for path, names in dropped(writable(context), after).items():
        if lost := [name for name in names if not mentioned(name, path, asked)]:
            some = ", ".join(lost[:MAX_NAMES]) + (", …" if len(lost) > MAX_NAMES else "")
            flaws.append(f"{path!r} would no longer define {some}. The task does not ask for that: keep it.")
    return tuple(flaws)


def has_unittests(context: Context, answer: Answer) -> tuple[str, ...]:
    """Require a class with a test method in a Python test file, so that unittest finds a test."""
    if context.kind is not RoleKind.TEST:
        return ()
    return tuple(
        f"{path!r} holds no class with a method whose name starts with 'test'."
        for path, content, _ in _written(context, answer)
        if path.endswith(".py") and not syntax_error(content) and not _tests(content)
    )


def gives_reasons(context: Context, answer: Answer) -> tuple[str, ...]:
    if isinstance(answer, Vote) and not answer.approved and not any(c.strip() for c in answer.comments):
        return ("A vote against needs at least one comment that says why.",)
    return ()


def plan_in_scope(context: Context, answer: Answer) -> tuple[str, ...]:
    """Require that a plan has tasks, each for a role of the job and a valid path, and none twice."""
    scope = context.task.plan_scope
    if not isinstance(answer, Plan) or scope is None:
        return ()
    tasks = answer.tasks
    if not 1 <= len(tasks) <= MAX_TASKS_PER_JOB:
        return (f"A plan has 1 to {MAX_TASKS_PER_JOB} tasks, this one has {len(tasks)}.",)
    flaws = [
        f"{task.role!r} is no role of this job (they are {', '.join(scope.roles)})."
        for task in tasks
        if task.role not in scope.roles
    ]
    paths = [path for task in tasks for path in (task.path, *task.also, *task.reads)]
    flaws += [f"{path[:200]!r} is not a path inside the repository." for path in paths if not is_normal(path)]
    directories = {str(parent) for path in scope.files for parent in PurePosixPath(path).parents}
    flaws += [f"{path!r} is a directory: name files of it." for path in paths if path in directories]
    if len({(task.role, task.path) for task in tasks}) < len(tasks):
        flaws.append("A role has two tasks for one path: make them one.")
    flaws += map(str, islice(order_problems(tasks), 20))
    return tuple(flaws[:20])


def sound_merge(context: Context, answer: Answer) -> tuple[str, ...]:
    """Require that a merge changes nothing outside its regions, and that its result is valid."""
    if context.merge is None or not isinstance(answer, Edits):
        return ()
    if len(answer.files) != 1 or answer.files[0].content is None:
        return ("A merge is the content of its one file.",)
    path = answer.files[0].path
    content = answer.files[0].content
    partial = context.merge.partial
    if refusal := partial.refusal(content):
        return (f"{path!r}: {refusal}.",)
    before = context.base.content if context.base is not None else None
    sides = Sides(before, context.file.content, context.merge.theirs.content)
    flaws = [f"{path!r}: {flaw}." for flaw in validate.objections(path, content, sides)]
    if lost := "" if DROPPED in answer.summary else lost_by_merge(path, sides, content):
        flaws.append(f"{path!r} would lose what one side has: {lost!r}. {_KEEP_OR_DROP}")
    return tuple(flaws)


def lost_by_merge(path: str, sides: Sides, merged: bytes) -> str:
    """Return a line that one side of a merge has and that the merged file has lost; else empty."""
    base, ours, theirs = sides
    return find_loss(path, base, ours, theirs, merged) or find_loss(path, base, theirs, ours, merged)


def keeps_insertions(context: Context, answer: Answer) -> tuple[str, ...]:
    """Return objections if a repeated answer loses lines of the earlier answer, or of others' changes.

    The agent may drop such lines on purpose, by writing the marker `DROPPED` into its summary.
    """
    former = context.former
    if former is None or not isinstance(answer, Edits) or DROPPED in answer.summary:
        return ()
    after = {file.path: file.content for file in answer.files}
    flaws = []
    for path, now in writable(context).items():
        if path not in former.shown:
            continue
        # Lines that have moved to another file of the answer are not lost.
        moved = [content for other, content in after.items() if other != path and content is not None]
        new = b"\n".join([after.get(path, now) or b"", *moved])
        before = former.shown[path].content
        own = former.made[path].content if path in former.made else before
        if former.has_landed:
            before = own
            own = None
        elif lost := find_loss(path, before, own, now, new, is_own=True):
            flaws.append(f"{path!r} would lack what your earlier answer had: {lost!r}. {_KEEP_OR_DROP}")
        if lost := find_loss(path, before, now, own, new):
            flaws.append(f"{path!r} would lose what others have done meanwhile: {lost!r}. {_KEEP_OR_DROP}")
    return tuple(flaws)


STANDARD: tuple[Validator, ...] = (
    right_kind,
    within_task,
    not_emptied,
    not_too_large,
    python_parses,
    keeps_definitions,
    has_unittests,
    gives_reasons,
    plan_in_scope,
    sound_merge,
    keeps_insertions,
)
"""The validators that every answer of a model or a program must pass."""


def standard(options: Mapping[str, str]) -> tuple[Validator, ...]:
    """Return the standard validators of a role. Roles that clean up set `keep_definitions = false`."""
    if options.get("keep_definitions", "true") == "true":
        return STANDARD
    return tuple(validator for validator in STANDARD if validator is not keeps_definitions)


def _written(context: Context, answer: Answer) -> list[tuple[str, bytes, bytes | None]]:
    if not isinstance(answer, Edits):
        return []
    base = writable(context)
    return [(f.path, f.content, base.get(f.path)) for f in answer.files if f.content is not None]


def _blank(content: bytes) -> bool:
    """Return whether there is nothing but white space, in UTF-16 too."""
    return not re.sub(rb"\A(?:\xef\xbb\xbf|\xff\xfe|\xfe\xff)|[\s\0]+", b"", content)


def syntax_error(content: bytes) -> str:
    """Return why the content is not Python, with the line; empty if it parses."""
    try:
        python_tree(content)
    except SyntaxError as error:
        return f"{error.msg} (line {error.lineno})"
    except NOT_PYTHON as error:
        return str(error) or type(error).__name__
    return ""


def _tests(content: bytes) -> bool:
    classes = (node for node in ast.walk(python_tree(content)) if isinstance(node, ast.ClassDef))
    functions = chain.from_iterable(node.body for node in classes)
    kinds = (ast.FunctionDef, ast.AsyncFunctionDef)
    return any(isinstance(node, kinds) and node.name.startswith("test") for node in functions)
