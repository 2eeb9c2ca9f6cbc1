"""Asks the forge to merge a pull request, after a last check that its head and base have not moved.

The fleet does that with its own token, and `convoy pr merge` with the user's.
"""

from collections.abc import Awaitable, Callable

from codeconvoy.orchestrator.actions.pull_requests.observing import ServerTips
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.parts.pull_records import PullRequestState
from codeconvoy.schemas.pull_request.refusals import MergeRefusal
from codeconvoy.workers.forge.api import SERVICE, ForgeRefusal
from codeconvoy.workers.forge.merge_rules import classify_reply
from codeconvoy.workers.forge.protocol import Forge, PullRequest


async def find_obstacle(forge: Forge, pull: PullRequest, method: str) -> MergeRefusal | None:
    try:
        await forge.check_merge(pull, method)
    except MergeRefusal as refusal:
        return refusal
    return None


async def merge_tested(
    forge: Forge,
    pull: PullRequest,
    base: str,
    method: str,
    read_tips: Callable[[], Awaitable[ServerTips | None]],
) -> bool:
    """Merge exactly `pull.commit` while its base is at the commit `base`, or add it to the forge's queue.

    `read_tips` is called just before the merge, and returns the tips of both branches, or None to cancel.

    Returns:
        False if the head or the base has moved, or it was called off.

    Raises:
        MergeRefusal: the forge refuses.
        Unavailable: the forge may or may not have merged it.
    """
    await forge.check_merge(pull, method)
    has_queue = await forge.merge_queue(pull) is not None
    tips = await read_tips()  # last, since no forge merges on the condition that the base has not moved
    if tips is None or tips.head != pull.commit or (tips.base != base and not has_queue):
        return False
    error: BadInput | Unavailable
    try:
        await forge.merge(pull, method)
    except (BadInput, Unavailable) as raised:  # perhaps only the reply was lost
        error = raised
    else:
        if has_queue:
            return True
        error = Unavailable(SERVICE, "it has accepted the merge, but has not carried it out yet", "Wait")
    if (await forge.pull_request(pull.number)).state is PullRequestState.MERGED:
        return True
    if isinstance(error, ForgeRefusal):
        raise MergeRefusal(classify_reply(error.status, error.reason), error.reason, is_reply=True) from error
    raise error
