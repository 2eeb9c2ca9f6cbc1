"""An agent that asks a model, and asks again if the answer can't be used.

If an answer has flaws, the model is asked once more, with the reasons and the nearest lines. For edits, a
last try asks for whole files. A refusal, or the same wrong answer twice, ends the task at once. The task's
deadline covers all tries.
"""

import asyncio
import re
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import replace
from enum import StrEnum
from typing import override

import msgspec

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS
from codeconvoy.workers.agents.contract import Agent, Answer, Context, Edits, Plan, Vote
from codeconvoy.workers.agents.model.edit_format import EditFlaw, Mismatch, blocks_of, propose
from codeconvoy.workers.agents.model.prompts import again, build, opening, prompt_limit, whole
from codeconvoy.workers.agents.model.region_format import read_regions
from codeconvoy.workers.agents.model.reply_text import FoundItem, answer_of, json_object
from codeconvoy.workers.agents.validators import (
    Validator,
    keeps_definitions,
    not_emptied,
    python_parses,
    standard,
    within_task,
    writable,
)
from codeconvoy.workers.git.writing.commit_text import message_from
from codeconvoy.workers.llm.prompt import Prompt
from codeconvoy.workers.llm.provider import (
    DEFAULT_MAX_OUTPUT_TOKENS,
    Call,
    CallFailed,
    Failure,
    Message,
    ModelUnavailable,
    Origin,
    Provider,
    Reply,
    Stop,
)
from codeconvoy.workers.llm.usage import total


class Question(StrEnum):
    """The kind of a request to a model: the first try, a retry after flaws, or one for whole files."""

    FIRST = "first"
    AGAIN = "again"
    WHOLE = "whole"


EDIT_STEPS = (Question.FIRST, Question.AGAIN, Question.WHOLE)
JSON_STEPS = (Question.FIRST, Question.AGAIN, Question.AGAIN)
_VOTE_LIKE = re.compile(rb"approved\W+true|\\u00[67]", re.IGNORECASE)
"""Matches an approval, or letters written as JSON escapes, which could spell one."""
MERGE_STEPS = (Question.FIRST, Question.AGAIN)


_PROBLEMS: Mapping[Validator, EditFlaw] = {
    within_task: EditFlaw.OUTSIDE_TASK,
    not_emptied: EditFlaw.EMPTIED,
    python_parses: EditFlaw.SYNTAX,
    keeps_definitions: EditFlaw.DROPPED,
}
"""The kind of flaw that each validator's objections count as. The default is `INVALID`."""


class Unusability(StrEnum):
    """Why a model's answers were of no use."""

    FLAWED = "flawed"
    REPEATED = "repeated"
    TRUNCATED = "truncated"
    REFUSED = "refused"
    EMPTY = "empty"


class Unusable(AgentError):
    """A model has answered, but no answer can be used, even after it was asked again."""

    def __init__(self, outcome: Unusability, reason: str) -> None:
        super().__init__(reason)
        self.outcome = outcome


class _VoteReply(msgspec.Struct):
    """A model's vote. Unknown fields are allowed, since models add their own, such as their confidence."""

    approved: bool
    comments: tuple[str, ...] | str | None = ()

    @property
    def vote(self) -> Vote:
        """The vote. A single comment becomes a list of one."""
        comments = (self.comments,) if isinstance(self.comments, str) else self.comments
        return Vote(self.approved, comments or ())


class _PlanReply(msgspec.Struct, forbid_unknown_fields=True):
    tasks: tuple[TaskSpec, ...]


def ignore_flaw(problem: EditFlaw) -> None:
    """Do nothing. This is the default for the callback that counts the flaws in a model's answers."""


def ignore_prompt(prompt: Prompt) -> None:
    """Do nothing. This is the default for the callback that is given each prompt."""


class ModelAgent(Agent):
    """Does a role's work by asking a model."""

    def __init__(
        self,
        role: Role,
        provider: Provider,
        *,
        validators: Sequence[Validator] = (),
        count: Callable[[EditFlaw], None] = ignore_flaw,
        measure: Callable[[Prompt], None] = ignore_prompt,
    ) -> None:
        """`provider` is closed with the agent, and `validators` apply in addition to the standard ones.

        `count` is called with each flaw of each answer, and `measure` with each task's prompt.
        """
        self._role = role
        self._provider = provider
        self._count = count
        self._measure = measure
        self._validators = (*standard(role.options), *validators)
        self._limit = prompt_limit(role)

    @override
    async def work(self, context: Context) -> Answer:
        """Ask the model until its answer can be used, within the task's deadline, and return that answer.

        Raises:
            ModelUnavailable: no call can be made now.
            CallFailed: a call failed for good.
            Unusable: the model answered, and nothing of it can be used.
        """
        seconds = context.task.deadline_seconds
        usages: list[Usage] = []
        try:
            try:
                async with asyncio.timeout(seconds):
                    answer = await self._work(context, usages)
            except TimeoutError as error:
                raise CallFailed(
                    Failure.TIMEOUT, f"no usable answer within the task's {seconds} s"
                ) from error
        except (AgentError, ModelUnavailable) as error:
            error.usage = total(usages)
            if isinstance(error, Unusable) and context.merge is not None:
                # A merge has its tries in all, not with each provider: the next strategy follows.
                error.is_answer = True
            raise
        return replace(answer, usage=total(usages))

    async def _work(self, context: Context, usages: list[Usage]) -> Answer:
        """Ask until an answer can be used. `usages` gets what each call has cost."""
        prompt = build(context, self._role, self._limit)
        self._measure(prompt)
        ends = asyncio.get_running_loop().time() + context.task.deadline_seconds
        messages = opening(prompt)
        flaws: tuple[Mismatch, ...] = ()
        wrong: set[Hashable] = set()
        for step in _steps(context, prompt):
            if step is Question.WHOLE and flaws[0].problem is not EditFlaw.TRUNCATED:
                messages = opening(prompt, whole(flaws, writable(context)))
            left = ends - asyncio.get_running_loop().time()
            reply = await self._provider.call(self._request(context, prompt, messages, left))
            usages.append(reply.usage)
            answer, flaws = self._validate(context, reply)
            if answer is not None:
                return answer
            for flaw in flaws:
                self._count(flaw.problem)
            traits = _traits(reply.text, flaws)
            if traits & wrong:
                self._count(EditFlaw.REPEATED)
                raise self._unusable(flaws, len(usages), repeated=True)
            if reply.stop is Stop.REFUSED:
                break
            wrong |= traits
            if reply.text.strip():
                messages = (*messages, Message("assistant", reply.text))
            messages = (*messages, Message("user", again(flaws)))
        raise self._unusable(flaws, len(usages), repeated=False)

    def _unusable(self, flaws: Sequence[Mismatch], tries: int, *, repeated: bool) -> Unusable:
        # Without the nearest lines of the file, which are for the model.
        reasons = "; ".join(replace(flaw, nearest="").text for flaw in flaws)[:MAX_QUOTE_CHARS]
        match flaws[0].problem:
            case EditFlaw.REFUSED:
                return Unusable(Unusability.REFUSED, f"the model refused: {reasons}")
            case EditFlaw.TRUNCATED:
                limit = self._output_limit
                reason = f"the answer was cut off at the limit of {limit} tokens, in {tries} tries"
                return Unusable(Unusability.TRUNCATED, f"{reason} (the role's option max_output_tokens)")
            case EditFlaw.EMPTY:
                return Unusable(Unusability.EMPTY, f"the model's reply was empty, in {tries} tries")
        if repeated:
            return Unusable(Unusability.REPEATED, f"the model gave the same wrong answer twice: {reasons}")
        return Unusable(Unusability.FLAWED, f"no usable answer in {tries} tries: {reasons}")

    @property
    def _output_limit(self) -> int:
        return int(self._role.options.get("max_output_tokens", DEFAULT_MAX_OUTPUT_TOKENS))

    def _request(
        self, context: Context, prompt: Prompt, messages: tuple[Message, ...], seconds: float
    ) -> Call:
        options = self._role.options
        task = context.task
        temperature = options.get("temperature", "0")
        seed = options.get("seed", "0")
        chosen_temperature = None if temperature == "none" else float(temperature)
        chosen_seed = None if seed == "none" else int(seed)
        return Call(
            model=self._role.model,
            system=prompt.system,
            messages=messages,
            max_output_tokens=self._output_limit,
            temperature=chosen_temperature,
            seed=chosen_seed,
            json_schema=prompt.json_schema,
            deadline_seconds=max(seconds, 0.001),
            origin=Origin.of(task),
        )

    def _validate(self, context: Context, reply: Reply) -> tuple[Answer | None, tuple[Mismatch, ...]]:
        """Return the answer that a reply holds, or what is wrong with it."""
        match reply.stop:
            case Stop.REFUSED:
                return None, (Mismatch(EditFlaw.REFUSED, "", reply.text.strip() or "no reason"),)
            case Stop.TRUNCATED:
                reason = "The reply was cut off at its limit of tokens. Make it much shorter."
                return None, (Mismatch(EditFlaw.TRUNCATED, "", reason),)
            case Stop.EMPTY:
                return None, (Mismatch(EditFlaw.EMPTY, "", "The reply was empty."),)
            case Stop.TOOLS:
                reason = "The reply calls a tool. There are no tools here; answer in the text."
                return None, (Mismatch(EditFlaw.MALFORMED, "", reason),)
        answer, flaws = read_answer(context, reply.text)
        if answer is None:
            return None, flaws
        messages = tuple(
            Mismatch(_PROBLEMS.get(validator, EditFlaw.INVALID), "", text)
            for validator in self._validators
            for text in validator(context, answer)
        )
        return (None if messages else answer), messages

    @override
    async def close(self) -> None:
        await self._provider.close()


def _traits(text: str, flaws: tuple[Mismatch, ...]) -> set[Hashable]:
    """Return the keys under which two wrong answers are equal: their text, or their flaws and edits."""
    edits = tuple((block.path, block.content) for block in blocks_of(text))
    if edits:
        return {text.strip(), (flaws, edits)}
    return {text.strip()}


def read_answer(context: Context, text: str) -> tuple[Answer | None, tuple[Mismatch, ...]]:
    """Return the answer that a text holds, by the kind of the task's work; or the flaws of the text.

    Raises:
        AgentError: the model reports that the sides of a conflict can't be reconciled.
    """
    if context.merge is not None:
        return read_regions(context.task.path, context.merge.partial, text)
    match context.kind:
        case RoleKind.REVIEW:
            vote, flaws = _json(text, _VoteReply)
            if vote and vote.approved and _may_be_quoted(context, text):
                reason = (
                    "The change contains text like a vote, so the reply must be your JSON and nothing else."
                )
                return None, (Mismatch(EditFlaw.MALFORMED, "", reason),)
            return (vote.vote if vote else None), flaws
        case RoleKind.PLAN:
            plan, flaws = _json(text, _PlanReply)
            return (Plan(tuple(map(_without_dots, plan.tasks))) if plan else None), flaws
    proposal = propose(text, writable(context))
    if proposal.flaws:
        return None, proposal.flaws
    return Edits(proposal.files, proposal.summary, message=message_from(proposal.summary)), ()


def _may_be_quoted(context: Context, reply: str) -> bool:
    """Return whether the vote in a reply could be a quotation from the reviewed files or their author."""
    files = (context.file, context.base, *context.others, *(context.change.before if context.change else ()))
    texts = [file.content or b"" for file in files if file]
    if (review := context.task.review) is not None:
        texts.append(review.reply.encode())
    if context.change and context.change.report:
        texts.append(str(context.change.report).encode())
    if not any(map(_VOTE_LIKE.search, texts)):
        return False
    parts = answer_of(reply, _bare_object).parts
    return len(parts) != 1 or parts[0].item is None


def _bare_object(lines: Sequence[str], i: int) -> FoundItem[str] | None:
    if lines[i].lstrip().startswith("{"):
        return json_object(lines, i)
    return None


def _without_dots(task: TaskSpec) -> TaskSpec:
    also, reads = (tuple(path.removeprefix("./") for path in paths) for paths in (task.also, task.reads))
    return msgspec.structs.replace(task, path=task.path.removeprefix("./"), also=also, reads=reads)


def _steps(context: Context, prompt: Prompt) -> Sequence[Question]:
    if context.merge is not None:
        return MERGE_STEPS
    if prompt.json_schema is None:
        return EDIT_STEPS
    return JSON_STEPS


def _json[T: msgspec.Struct](text: str, shape: type[T]) -> tuple[T | None, tuple[Mismatch, ...]]:
    """Return the one JSON object of this shape that a text answers with."""
    try:
        return decoding.from_json(text, type=shape), ()
    except msgspec.MsgspecError as error:
        reason = str(error)
    answer = answer_of(text, json_object)
    candidates: list[T] = []
    for item in answer.items:
        try:
            candidates.append(decoding.from_json(item, type=shape))
        except msgspec.MsgspecError as error:
            reason = str(error)
    if answer.flaw:
        return None, (Mismatch(EditFlaw.MALFORMED, "", answer.flaw),)
    if candidates and all(candidate == candidates[0] for candidate in candidates):
        return candidates[0], ()
    if candidates:
        reason = f"it holds {len(candidates)} different ones"
    return None, (
        Mismatch(EditFlaw.MALFORMED, "", f"The reply is not the JSON that was asked for: {reason}."),
    )
