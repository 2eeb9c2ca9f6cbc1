"""Hands a task to another worker before its change is blamed, if this worker may only lack a tool."""

from codeconvoy.workers.failure_owner import FailureOwner, owner_of_command
from codeconvoy.workers.machine.relocation import SelfTest, current_relocation, suspect_worker


def suspect_tools(step: str, reason: str, self_test: SelfTest | None = None, *, is_unstarted: bool) -> None:
    """Hand the task to another worker if its command may have failed only because this worker lacks a tool.

    That is suspected if the command could not start (`is_unstarted`), or if another worker has programs that
    this one lacks. `suspect_worker` then decides. Otherwise this returns, and the failure counts.

    Raises:
        Relocated: another worker gets the task.
        CacheEmptied: the task is repeated.
    """
    relocation = current_relocation()
    equipped = relocation.untried_with_more_programs()
    if owner_of_command(is_unstarted=is_unstarted, lacks_programs=bool(equipped)) is FailureOwner.WORKER:
        may_try_any = is_unstarted and relocation.is_possible
        suspect_worker(step, reason, self_test, among=() if may_try_any else equipped)
