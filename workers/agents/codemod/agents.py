"""Rule-based agents: the provider `codemod`.

The role's option `rules` selects the agent: `ruff:UP,I` (rule codes), `libcst:tidy`, `reviewer` or `tester`.
Files that are not Python, or do not parse, are skipped with a note in the answer, which is not a failure.
"""

import ast
from collections.abc import Mapping

from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.agents.codemod.characterise import characterise
from codeconvoy.workers.agents.codemod.parsed_source import RuleSet, Unparsable, is_python, parse
from codeconvoy.workers.agents.codemod.review import Regression, problems
from codeconvoy.workers.agents.codemod.ruff_rules import RuffRules
from codeconvoy.workers.agents.codemod.tidy_rules import TidyRules
from codeconvoy.workers.agents.contract import Agent, Answer, Context, Edits, FileEdit, Vote
from codeconvoy.workers.runtime.projection.protocol import SeenFile

DEFAULT_TARGET = "py39"


def make_agent(role: Role) -> Agent:
    """Return the agent that does this role's work.

    Options: `rules` (needed), and `target_version`, the oldest Python that the code is for
    (`py39`).

    Raises:
        BadInput: `rules` names nothing that is known.
    """
    rules = role.options.get("rules", "")
    target = role.options.get("target_version", DEFAULT_TARGET)
    kind, _, names = rules.partition(":")
    if kind == "ruff" and names:
        return RuleAgent(rules, RuffRules(frozenset(names.split(",")), target), target)
    match rules:
        case "libcst:tidy":
            return RuleAgent(rules, TidyRules(), target)
        case "reviewer":
            return ReviewerAgent(target)
        case "tester":
            return TesterAgent()
    raise BadInput(
        f"roles.{role.name}.options.rules",
        f"{rules!r} is not a rule set",
        "Use ruff:CODES (ruff:UP,I), libcst:tidy, reviewer or tester",
    )


class RuleAgent:
    """Edits files by a rule set."""

    def __init__(self, name: str, rules: RuleSet, target_version: str) -> None:
        self._name = name
        self._rules = rules
        self._target = target_version

    async def work(self, context: Context) -> Answer:
        """Return the edit of the task's file.

        Raises:
            AgentError: not this agent's kind of task, or ruff can't be run.
        """
        if context.kind is not RoleKind.EDIT:
            raise AgentError(f"{self._name} edits files, and got {type(context.task.work).__name__}")
        path = context.file.path
        content = context.file.content
        refusal = _why_not(path, content)
        if refusal or content is None:
            return Edits((), summary=refusal)
        if context.task.feedback:
            return await self._edit_carefully(context, path, content)
        rewrite = await self._rules.rewrite(path, content)
        return self._answer(path, content, rewrite.content, rewrite.done)

    async def close(self) -> None:
        """Do nothing: the agent holds no resources."""

    async def _edit_carefully(self, context: Context, path: str, content: bytes) -> Edits:
        """Edit after a rejection: apply only those rules that cause no regression, one by one."""
        before = context.base.content if context.base else content
        kept = content
        done = dict[str, int]()
        for rule, count in sorted((await self._rules.rewrite(path, content)).done.items()):
            candidate = (await self._rules.rewrite(path, kept, {rule})).content
            if candidate != kept and not blocking(await problems(path, before, candidate, self._target)):
                kept = candidate
                done[rule] = count
        return self._answer(path, content, kept, done)

    def _answer(self, path: str, before: bytes, after: bytes, done: Mapping[str, int]) -> Edits:
        """Return the rewrite as an edit. There is no edit if nothing has changed or the syntax is broken."""
        if after == before:
            return Edits((), summary=f"{self._name}: nothing to change")
        if isinstance(parse(after), Unparsable):
            return Edits((), summary=f"{self._name}: the result would not parse")
        counts = ", ".join(f"{rule} x{count}" for rule, count in sorted(done.items()))
        return Edits((FileEdit(path, after),), summary=f"{self._name}: {counts}")


class ReviewerAgent:
    """Rejects changes that break a file or remove public names. Issues of style only get a comment."""

    def __init__(self, target_version: str) -> None:
        self._target = target_version

    async def work(self, context: Context) -> Answer:
        """Vote on the file, or on all files of a whole change.

        Raises:
            AgentError: ruff can't be run on it.
        """
        change = context.change
        pairs = zip(change.before, change.after, strict=True) if change else [(context.base, context.file)]
        votes = [await self._vote(base, file) for base, file in pairs]
        votes.sort(key=lambda vote: vote.approved)
        comments = tuple(comment for vote in votes for comment in vote.comments)
        return Vote(all(vote.approved for vote in votes), comments)

    async def _vote(self, base: SeenFile | None, file: SeenFile) -> Vote:
        path = file.path
        objections = await problems(path, base.content if base else None, file.content, self._target)
        comments = tuple(problem.comment(path) for problem in (*blocking(objections), *_remarks(objections)))
        return Vote(approved=not blocking(objections), comments=comments)

    async def close(self) -> None:
        """Do nothing: the agent holds no resources."""


class TesterAgent:
    """Writes tests that pin a Python module's public names, signatures and constants as before a change."""

    async def work(self, context: Context) -> Answer:
        """Return the test file, or no edit where the file can't be imported or does not parse.

        Raises:
            AgentError: not a task for a tester.
        """
        if context.kind is not RoleKind.TEST:
            raise AgentError(f"a tester writes tests, and got {type(context.task.work).__name__}")
        subject = context.base if context.base and context.base.content is not None else context.file
        tree = _tree(subject.path, subject.content)
        if isinstance(tree, str):
            return Edits((), summary=tree)
        test_path = context.task.subject
        content = characterise(subject.path, test_path, tree)
        if content is None:
            return Edits((), summary=f"{subject.path} is not a module to be imported: no tests")
        if len(content) > MAX_PROPOSAL_BYTES:
            return Edits((), summary=f"the tests would be over {MAX_PROPOSAL_BYTES} bytes")
        return Edits((FileEdit(test_path, content),), summary=f"characterises {subject.path}")

    async def close(self) -> None:
        """Do nothing: the agent holds no resources."""


def blocking(regressions: tuple[Regression, ...]) -> tuple[Regression, ...]:
    return tuple(problem for problem in regressions if problem.blocking)


def _remarks(regressions: tuple[Regression, ...]) -> tuple[Regression, ...]:
    return tuple(problem for problem in regressions if not problem.blocking)


def _tree(path: str, content: bytes | None) -> ast.Module | str:
    """Return the syntax tree, or why there is none to work on."""
    if content is None:
        return f"{path} does not exist"
    if not is_python(path):
        return f"{path} is not Python"
    tree = parse(content)
    if isinstance(tree, Unparsable):
        return f"{path} does not parse: {tree.reason}, line {tree.line}"
    return tree


def _why_not(path: str, content: bytes | None) -> str:
    """Return why rules can't be applied to a file; empty if they can."""
    tree = _tree(path, content)
    if isinstance(tree, str):
        return tree
    try:
        (content or b"").decode()
    except UnicodeDecodeError:
        return f"{path} is not UTF-8"
    return ""
