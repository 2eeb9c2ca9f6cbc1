"""A job counts its agents' turns by reason and by file, and its summary names them."""

import pytest

from codeconvoy.orchestrator.views.jobs.as_json import job_json
from codeconvoy.orchestrator.views.jobs.avoidable_cost import avoidable_line
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.summary import summarize_job
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.budget import NANO
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.turn_counts import MAX_COUNTED_FILES
from codeconvoy.schemas.job_spec import Pipeline, TaskSpec
from codeconvoy.schemas.parts.paid_turns import MAX_TURN_PATHS, TurnCause, TurnCosts, TurnReason
from codeconvoy.schemas.results import Reviewed
from codeconvoy.schemas.tasks import EditWork, ReviewWork, Task
from tests.support.samples.summaries import named_rows
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec

CONFLICT = {"contested": ("urls.py",), "strategies": (Strategy.REWORK,)}


@pytest.fixture
def world() -> JobWorld:
    """A job whose only goal is in its first turn."""
    world = JobWorld(spec(files=(), tasks=(TaskSpec(role="agent", goal="Add a route"),), pipeline=EDITS_ONLY))
    world.imports()
    world.begins_turn(author(world))
    return world


def author(world: JobWorld) -> Task:
    return world.one(EditWork)[0]


def meet(world: JobWorld, turns: int, *paths: str) -> None:
    for _ in range(turns):
        world.begins_turn(author(world), TurnCause(TurnReason.CONFLICT, paths))


@pytest.mark.parametrize(
    ("kind", "fields", "reason", "files"),
    [
        (AnswerKind.SENT_BACK, CONFLICT, "conflict", {"urls.py": 1}),
        (AnswerKind.SENT_BACK, {**CONFLICT, "to_confirm": True}, "confirmation", {"urls.py": 1}),
        (AnswerKind.SENT_BACK, {"check_output": "FAILED", "contested": ("db/",)}, "check", {"db/": 1}),
        (AnswerKind.SENT_BACK, {"check_output": "FAILED"}, "check", {}),
        (AnswerKind.VOID, {"check_cause": "it fails", "is_retryable": True}, "check", {}),
        (AnswerKind.VOID, {"is_retryable": True}, "restart", {}),
        (AnswerKind.REFUSED, {}, "objection", {}),
    ],
)
def test_an_answer_is_the_cause_of_the_next_turn(world, kind, fields, reason, files):
    world.answer(author(world), kind, **fields)
    assert world.state.tally.turns == {"first": 1}
    world.begins_turn(author(world))
    assert (world.state.tally.turns, world.state.tally.turns_by_file) == ({"first": 1, reason: 1}, files)


def test_a_turn_within_a_round_counts_once_although_the_job_is_cancelled(world):
    world.say(world.begins_turn(author(world), TurnCause(TurnReason.CHECK)))
    world.cancel()
    world.answer_voids()
    assert world.state.tally.turns == {"first": 1, "check": 1}


def test_a_cause_outlasts_a_round_without_a_turn_and_the_late_turn_of_its_worker(world):
    world.answer(author(world), AnswerKind.SENT_BACK, **CONFLICT)
    voided = author(world)
    world.answer(voided, AnswerKind.VOID, is_retryable=True)
    world.begins_turn(voided)
    world.begins_turn(author(world))
    assert world.state.tally.turns == {"first": 1, "restart": 1, "conflict": 1}


def test_a_reviewer_is_a_helper_and_its_rejection_costs_the_author_a_turn():
    world = JobWorld(spec(pipeline=Pipeline(generate=("agent",), review=("judge",), test=())))
    world.imports("a.py")
    world.writes(world.one(EditWork))
    reviewer, _ = world.one(ReviewWork)
    world.begins_turn(reviewer)
    world.answer(reviewer, result=Reviewed(approved=False, lens="", comments=("No",)))
    world.begins_turn(author(world))
    assert world.state.tally.turns == {"helper": 1, "review": 1}


def test_a_costly_file_enters_a_full_list(world):
    meet(world, 1, *map(str, range(MAX_COUNTED_FILES)))
    meet(world, 2, "late.py")
    by_file = world.state.tally.turns_by_file
    assert (len(by_file), by_file["late.py"]) == (MAX_COUNTED_FILES, 2)


def test_a_goal_has_the_number_and_the_reasons_of_its_turns(world):
    def read_turns() -> str:
        return summarize_job(JobView(world.state), None, world.now).goals[0].turns

    assert read_turns() == ""
    world.begins_turn(author(world), TurnCause(TurnReason.CHECK, ("db/",)))
    assert read_turns() == "2 turns: failed check"
    meet(world, 2, "a.py", "uv.lock")
    meet(world, 1, *map(str, range(MAX_TURN_PATHS)))
    assert read_turns() == f"5 turns: conflict in a.py, uv.lock and {MAX_TURN_PATHS - 2} more, failed check"


@pytest.mark.parametrize(
    ("reason", "words"), [(TurnReason.OBJECTION, "sent back"), (TurnReason.MESSAGE, "got a message")]
)
def test_the_words_for_a_turn_also_fit_an_agent_without_edits(world, reason, words):
    world.begins_turn(author(world), TurnCause(reason))
    assert summarize_job(JobView(world.state), None, world.now).goals[0].turns == f"2 turns: {words}"


def pay_turn(world: JobWorld, reason: TurnReason, usd: float, expired_usd: float = 0) -> None:
    world.begins_turn(author(world), TurnCause(reason))
    world.pays(author(world), usd, expired_usd)


def avoidable(world: JobWorld) -> str:
    return dict(named_rows(JobView(world.state), 0)).get("avoidable", "")


def test_a_task_and_its_job_know_what_each_kind_of_turn_has_cost(world):
    world.pays(author(world), 4)
    pay_turn(world, TurnReason.CONFLICT, 2, expired_usd=1.5)
    pay_turn(world, TurnReason.CONFLICT, 1)
    pay_turn(world, TurnReason.MESSAGE, 8)
    calls = {"first": 4 * NANO, "conflict": 3 * NANO, "message": 8 * NANO}
    costs = TurnCosts(calls=calls, expired_caches={"conflict": 1.5 * NANO})
    assert world.state.turn_costs == costs
    spent = job_json(JobView(world.state), 0)["spent"]
    assert spent["turns_usd"] == {"first": 4, "conflict": 3, "message": 8}
    assert (spent["usd"], spent["further_turns_usd"], spent["expired_caches_usd"]) == (15, 1.5, 1.5)


def test_a_cache_that_expired_while_the_user_was_away_is_not_the_fleets(world):
    world.pays(author(world), 1, expired_usd=0.5)
    pay_turn(world, TurnReason.MESSAGE, 1, expired_usd=0.5)
    assert world.state.turn_costs.expired_caches == {}
    world.pays(author(world), 1, expired_usd=0.5, is_of_earlier_turn=False)
    assert world.state.turn_costs.expired_caches == {"message": NANO // 2}


def test_calls_of_a_task_without_a_coding_agent_belong_to_no_turn():
    world = JobWorld(spec(pipeline=EDITS_ONLY))
    world.imports("a.py")
    world.pays(author(world), 1, expired_usd=0.5, is_of_earlier_turn=False)
    assert (world.state.ledger.spent.usd, world.state.turn_costs) == (1, TurnCosts())


def test_the_mergers_calls_belong_to_no_turn(world):
    task = author(world)
    world.merges(task)
    world.pays(task, 1)
    assert world.state.turn_costs == TurnCosts()


@pytest.mark.parametrize(
    ("first_usd", "further_usd", "is_shown"),
    [(4, 1, True), (4.1, 1, False), (0.1, 0.25, True), (0.1, 0.24, False)],
)
def test_the_summary_names_an_avoidable_cost_only_if_it_is_much(world, first_usd, further_usd, is_shown):
    world.pays(author(world), first_usd)
    pay_turn(world, TurnReason.CHECK, further_usd)
    assert bool(avoidable(world)) == is_shown


def test_the_remedy_is_for_the_largest_part(world):
    pay_turn(world, TurnReason.CHECK, 1)
    assert avoidable(world).startswith("$1.00 for further turns. Mostly after failed checks: ")
    pay_turn(world, TurnReason.CONFLICT, 2)
    assert avoidable(world).startswith("$3.00 for further turns. Mostly after conflicts: ")
    pay_turn(world, TurnReason.CHECK, 5, expired_usd=4.5)
    line = avoidable(world)
    assert line.startswith("$4.50 for caches that expired during waits, $3.50 for further turns. ")
    assert line.endswith("Make the check quicker")
    assert '"promptCacheTtl": "1h"' in avoidable_line(world.state.turn_costs, 8, ["claude-code"])
