"""The last call of a merge. The fleet makes it with its own token, and `convoy pr merge` with the user's."""

from collections.abc import Awaitable, Callable

from codeconvoy.orchestrator.actions.pull_requests.observing import ServerTips
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.pull_records import PullRequestState
from codeconvoy.workers.git.forge.api import SERVICE
from codeconvoy.workers.git.forge.protocol import Forge, PullRequest


async def merge_tested(
    forge: Forge, pull: PullRequest, base: str, read_tips: Callable[[], Awaitable[ServerTips]]
) -> str | None:
    """Merge exactly `pull.commit` while its base is at the commit `base`, or add it to the forge's queue.

    Returns:
        The reason why the forge refuses; empty on success; None if the head or the base has moved.

    Raises:
        Unavailable: the forge may or may not have merged it.
    """
    if obstacle := await forge.merge_obstacle(pull):
        return obstacle
    has_queue = await forge.merge_queue(pull) is not None
    tips = await read_tips()  # last, since no forge merges on the condition that the base has not moved
    if tips.head != pull.commit or (tips.base != base and not has_queue):
        return None
    error: BadInput | Unavailable
    try:
        await forge.merge(pull)
    except (BadInput, Unavailable) as raised:  # perhaps only the reply was lost
        error = raised
    else:
        if has_queue:
            return ""
        error = Unavailable(SERVICE, "it has accepted the merge, but has not carried it out yet", "Wait")
    if (await forge.pull_request(pull.number)).state is PullRequestState.MERGED:
        return ""
    if isinstance(error, Unavailable):
        raise error
    return error.reason
