"""Takes a held proposal through the job's tester, reviewers and arbiter.

    held ─▶ write tests ─▶ run them ─▶ review ─▶ arbitrate ─▶ propose again, with the approval
                              │          │           │
                              └──────────┴───────────┴─▶ back to the author

The author's task stays open meanwhile, in a round that is not dispatched yet. That round becomes either the
author's next try or the release of the proposal, which does not count against `max_rounds`.

If an accepted proposal conflicts and is reworked, the new form is released with the old approval. The merge
worker compares their lines, and has it held again if they differ.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.earlier_votes import veto_in, with_discussion, with_votes
from codeconvoy.schemas.job.stages import advance
from codeconvoy.schemas.job.state import NEVER, RUNNER_ROLE, Acceptance, TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.step import MAX_FEEDBACK_CHARS, MAX_OVERTAKEN, Dispatch, Step, task_for_worker
from codeconvoy.schemas.job.voting import ask_arbiter, ballots_of, objections_in
from codeconvoy.schemas.results import Tested, Worked
from codeconvoy.schemas.tasks import (
    AddedTests,
    AddTestsWork,
    EarlierProposal,
    EditWork,
    ReviewWork,
    TrialWork,
    Work,
)
from codeconvoy.schemas.votes import Approval, Decision, HeldProposal, decide


def on_held(step: Step, state: TaskState, answer: Answer) -> None:
    """Handle the held proposal of an author, or of its tester."""
    if state.author:
        former = EarlierProposal(proposal=answer.held)
        step.move(state, TaskEvent.LANDED, result=Worked(is_test=True), former=former, reason="", troubles=())
        return
    held = HeldProposal(proposal=answer.held, snapshot=answer.change)
    acceptance = Acceptance(held=held, round=state.task.round)
    if (earlier := state.acceptance) is not None:  # the approval has not survived a merge
        acceptance = replace(acceptance, round=earlier.round)
    author = step.move(
        state,
        TaskEvent.HELD,
        task=replace(state.task, round=state.task.round + 1),
        former=EarlierProposal(proposal=answer.held),
        acceptance=acceptance,
        approval=None,
        merge=None,
        queued=None,
        strategy=None,
        reason="",
        troubles=(),
    )
    assert author is not None, "any open round can be answered"
    author, accept = replace(author, deadline=NEVER), step.spec.accept
    if step.job.ends_as is not None:
        _fail(step, author, step.job.reason)
    elif state.task.round - acceptance.round >= MAX_OVERTAKEN:
        _fail(step, author, f"{MAX_OVERTAKEN} approvals were outdated by other changes of its files")
    elif state.approval is not None and state.strategy in (Strategy.REWORK, Strategy.HUMAN):
        _release(step, author, replace(acceptance, approval=state.approval, is_reworked=True))
    elif accept.tester and (earlier is None or earlier.is_reworked) and isinstance(state.task.work, EditWork):
        work = AddTestsWork(
            held=held, writes=accept.tests, test_directory=step.spec.test_directory, prepare=step.spec.prepare
        )
        _wait_for(step, author, acceptance, (accept.tester,), work)
    else:
        _review(step, author, acceptance)


def advance_acceptance(step: Step, author_id: str) -> None:
    """Take the next step for an author's held proposal, if all tasks of the present step have ended."""
    author = step.tasks.get(author_id)
    if author is None or author.status is not TaskStatus.HELD or (acceptance := author.acceptance) is None:
        return
    states = [step.tasks[task_id] for task_id in acceptance.tasks]
    if any(state.status.is_open for state in states):
        return
    first = states[0]
    if isinstance(first.task.work, ReviewWork):
        _after_votes(step, author, acceptance, states)
    elif step.job.ends_as is not None:
        _fail(step, author, step.job.reason)
    elif first.status is not TaskStatus.DONE:
        _fail(step, author, f"the change could not be tested: {first.task.role}: {first.reason}")
    elif isinstance(first.result, Tested):
        _after_trial(step, author, acceptance, first.result)
    else:
        _after_tester(step, author, acceptance, first)


def _wait_for(
    step: Step, author: TaskState, acceptance: Acceptance, roles: Sequence[str], work: Work
) -> None:
    """Give each of the roles a task with this work."""
    task = author.task
    tasks = tuple(
        ids.task_id(task.job_id, type(work).__name__, role, task.task_id, task.round) for role in roles
    )
    for task_id, role in zip(tasks, roles, strict=True):
        step.send(task_id, role, "", work, unit=author.unit, goal=task.amended_goal, author=task.task_id)
    step.put_task(replace(author, acceptance=replace(acceptance, tasks=tasks)))


def _after_tester(step: Step, author: TaskState, acceptance: Acceptance, tester: TaskState) -> None:
    spec, untested = step.spec, acceptance.held
    if tester.former is None or tester.former.has_landed:
        _fail(step, author, f"the change could not be tested: {tester.task.role} did not extend it")
        return
    held = replace(untested, proposal=tester.former.proposal)
    tests = AddedTests(
        round=acceptance.round, held=held, writes=(*spec.accept.tests, f"/{spec.test_directory}/")
    )
    author = replace(author, task=replace(author.task, work=replace(author.task.work, tests=tests)))
    acceptance = replace(acceptance, held=held)
    if spec.check:
        work = TrialWork(held=held, untested=untested, command=spec.check, prepare=spec.prepare)
        _wait_for(step, author, acceptance, (RUNNER_ROLE,), work)
    else:
        _review(step, author, acceptance)


def _after_trial(step: Step, author: TaskState, acceptance: Acceptance, result: Tested) -> None:
    if result.outcome == "regressed":
        feedback = (
            f"The check fails with the tests that {step.spec.accept.tester} has added: {result.cause}\n"
            f"Correct the code. Change a test only if it contradicts the task.\n\n{result.detail}"
        )
        _send_back(step, author, feedback)
    elif result.outcome == "not_executed":
        _fail(step, author, f"the change could not be tested: {result.cause}")
    else:
        _review(step, author, acceptance)


def _review(step: Step, author: TaskState, acceptance: Acceptance) -> None:
    if reviewers := step.spec.accept.reviewers:
        work = ReviewWork(since=acceptance.held.snapshot, held=acceptance.held, prepare=step.spec.prepare)
        _wait_for(step, author, acceptance, reviewers, with_discussion(work, (author,)))
    else:
        _after_votes(step, author, acceptance, ())


def _after_votes(step: Step, author: TaskState, acceptance: Acceptance, states: Sequence[TaskState]) -> None:
    accept, ballots = step.spec.accept, ballots_of(states)
    veto = veto_in(step.job, author.votes) if ballots else None
    decision = decide(ballots, accept.approvals_needed, bool(accept.arbiter), is_vetoed=veto is not None)
    if decision is not Decision.SPLIT:
        author = with_votes(step.job, author, ballots)
    match decision:
        case Decision.ACCEPTED:  # also if the budget is used up: the work and its reviews are paid for
            approval = Approval(held=acceptance.held, ballots=ballots, round=acceptance.round)
            _release(step, author, replace(acceptance, approval=approval))
        case Decision.REJECTED:
            _send_back(step, author, f"The reviewers rejected the change. {objections_in(ballots)}")
        case Decision.SPLIT if step.job.ends_as is None:
            tasks = (*acceptance.tasks, ask_arbiter(step, states))
            step.put_task(replace(author, acceptance=replace(acceptance, tasks=tasks)))
        case _:
            objections = objections_in((*ballots, veto) if veto else ballots)
            _fail(step, author, f"the change was not approved: {objections}")


def _release(step: Step, author: TaskState, acceptance: Acceptance) -> None:
    free_rounds = author.free_rounds + 1
    may_survive = step.job.remembers_votes and author.task.terms.is_gated
    released = step.move(
        author,
        TaskEvent.ACCEPTED,
        acceptance=acceptance,
        approval=acceptance.approval if may_survive else None,
        free_rounds=free_rounds,
        reminders=0,
    )
    assert released is not None, "the proposal is held"
    step.commands.append(Dispatch(task_for_worker(released)))


def _send_back(step: Step, author: TaskState, feedback: str) -> None:
    feedback = feedback[:MAX_FEEDBACK_CHARS]
    answered = replace(author, task=replace(author.task, round=author.task.round - 1))
    if step.can_retry(answered):
        step.send_again(answered, feedback)
    else:  # `convoy retry` passes the feedback on
        work = replace(author.task.work, feedback=(feedback,))
        _fail(step, replace(author, task=replace(author.task, work=work)), feedback)


def _fail(step: Step, author: TaskState, reason: str) -> None:
    """End an author's task. Its round was never dispatched, so it needs no void."""
    event = TaskEvent.FAILED if step.job.ends_as is None else TaskEvent.CANCELLED
    step.move(author, event, reason=reason[:MAX_FEEDBACK_CHARS])
    advance(step, author.unit)
