"""A planner's further turns: what it is told, and which answers it may give."""

import json

import msgspec
import pytest

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.plan_outline import digests_of
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.plan_records import CheckState, PlanChanges, PlanProgress, StepState, StepStatus
from codeconvoy.schemas.parts.project_setup import CheckCounts
from codeconvoy.schemas.results import Planned
from codeconvoy.workers.coding.wording.plan_changes import NO_CHANGES, parse_changes, progress_message

PATH = "~/convoy-plan.json"
STEPS = (
    StepStatus(
        id="fees", title="Add fees", state=StepState.DONE, detail="Did: Added fees.py\nTested: pytest"
    ),
    StepStatus(id="refunds", title="Add refunds", state=StepState.FAILED, detail="test_refund fails"),
    StepStatus(id="report", title="Report refunds", state=StepState.SKIPPED, needs=("refunds",)),
    StepStatus(id="api", title="Add the API", state=StepState.RUNNING),
    StepStatus(id="docs", title="Write the manual", state=StepState.DECLINED),
    StepStatus(id="old", title="Add prices", state=StepState.DONE, is_earlier=True),
)
FEES = TaskSpec(role="codex", id="fees", goal="Add fees")
RUNNING = PlanProgress(steps=STEPS, written=digests_of([FEES], "cents"))


def answer(progress=RUNNING, **keys):
    return parse_changes(json.dumps(keys).encode(), progress, ["codex"])


def test_a_turn_while_steps_run(message):
    failed = CheckState(passed=False, output="FAILED test_api.py::test_total", steps=("api", "fees"))
    progress = PlanProgress(steps=STEPS, checks=(failed,), notes=("A rule from the user:\nNo floats",))
    message("planner/running", progress_message(progress, PATH, 5))


def test_the_final_turn(message):
    passed = CheckState(passed=True, counts=CheckCounts(passed=40))
    message(
        "planner/final",
        progress_message(PlanProgress(steps=STEPS[:1], is_final=True, checks=(passed,)), PATH, 1),
    )


def test_a_failing_check_is_not_called_met():
    failed = CheckState(passed=False, output="1 failed")
    text = progress_message(PlanProgress(steps=STEPS[:1], is_final=True, checks=(failed,)), PATH, 1)
    assert "so the goal is not met yet:\n1 failed" in text
    assert "If you have nothing to add, leave that file as it is" in text


def test_a_plan_that_is_written_again_changes_nothing():
    nothing = Planned(tasks=(), changes=PlanChanges())
    assert parse_changes(NO_CHANGES.encode(), RUNNING, ["codex"]) == nothing
    assert answer(tasks=[{"id": "fees", "goal": "Add fees"}], contract="cents") == nothing


def test_an_answer_may_use_all_keys():
    tasks = [{"id": "again", "goal": "Refund", "needs": ["fees", "old"]}, {"id": "report", "goal": "Sum"}]
    planned = answer(tasks=tasks, withdraw=["refunds"], messages={"api": "Wait"}, contract="euros", met=True)
    assert ([task.id for task in planned.tasks], planned.contract) == (["again", "report"], "euros")
    assert planned.changes == PlanChanges(withdrawn=("refunds",), messages={"api": "Wait"}, is_met=True)


@pytest.mark.parametrize(
    ("keys", "fault"),
    [
        ({"tasks": [{"id": "api", "goal": "Other"}]}, "'api' is running"),
        ({"tasks": [{"id": "docs", "goal": "Again"}]}, "'docs' is declined"),
        ({"tasks": [{"id": "old", "goal": "Again"}]}, "not part of this job"),
        ({"tasks": [{"id": "a", "goal": "A", "needs": ["x"]}]}, r"tasks\[0\].needs\[0\]: unknown task id"),
        (
            {
                "tasks": [
                    {"id": "report", "goal": "R", "needs": ["a"]},
                    {"id": "a", "goal": "A", "needs": ["report"]},
                ]
            },
            "cycle",
        ),
        ({"tasks": [{"goal": f"Step {n}"} for n in range(195)]}, "more than 200 steps"),
        ({"withdraw": ["fees"]}, "'fees' is done"),
        ({"withdraw": ["none"]}, "there is no step 'none'"),
        ({"messages": {"docs": "Do it"}}, "'docs' is declined"),
        ({"messages": {"api": " "}}, "empty or too long"),
        ({"messages": {"api": "a\0"}}, "zero byte"),
        ({"contract": "c" * 30_001}, "more than 30,000"),
        ({"verdict": "met"}, "unknown field"),
    ],
)
def test_a_bad_answer_is_explained(keys, fault):
    with pytest.raises((BadInput, msgspec.DecodeError), match=fault):
        answer(**keys)
