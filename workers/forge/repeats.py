"""Asks a forge to run failed checks again."""

import logging
from collections.abc import Sequence

from codeconvoy.schemas.parts.pull_records import CiOutcome
from codeconvoy.workers.forge.api import ForgeApi, ForgeRefusal
from codeconvoy.workers.forge.protocol import ForgeCheck

logger = logging.getLogger(__name__)


async def repeat_failed(api: ForgeApi, checks: Sequence[ForgeCheck]) -> list[ForgeCheck]:
    """Ask the forge to rerun the failed ones among `checks`, and return those for which it has agreed.

    Other checks are skipped, since the same request could start a run that is waiting for approval.
    """
    failed = [check for check in checks if check.rerun and check.outcome is CiOutcome.FAILED]
    accepted = set()
    for path in dict.fromkeys(check.rerun for check in failed):
        try:
            await api.write("POST", path, {}, object)
        except ForgeRefusal as refusal:
            logger.info("a failed check is not repeated: %s", refusal.reason)
        else:
            accepted.add(path)
    return [check for check in failed if check.rerun in accepted]
