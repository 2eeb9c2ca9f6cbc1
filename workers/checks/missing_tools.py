"""Moves a task before its change is blamed for a tool that only this worker may lack."""

from codeconvoy.workers.failure_owner import FailureOwner, owner_of_command
from codeconvoy.workers.machine.relocation import SelfTest, current_relocation, suspect_worker


def suspect_tools(step: str, reason: str, self_test: SelfTest | None = None, *, is_unstarted: bool) -> None:
    """Call `suspect_worker` for a failed command, if another worker may do better.

    Raises:
        Relocated: another worker gets the task.
        CacheEmptied: the task is repeated.
    """
    relocation = current_relocation()
    equipped = relocation.untried_with_more_programs()
    if owner_of_command(is_unstarted=is_unstarted, lacks_programs=bool(equipped)) is FailureOwner.WORKER:
        may_try_any = is_unstarted and relocation.is_possible
        suspect_worker(step, reason, self_test, among=() if may_try_any else equipped)
