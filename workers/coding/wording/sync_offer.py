"""The offer of others' changes to a running agent, and the answers to its command for taking them."""

from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple

from codeconvoy.schemas.text.excerpts import first_names

_NAMED = 3
NOTHING_NEW = "Nothing new has landed. Your files are unchanged."
MERGED = "The work of others is now merged into your files, with your edits on top."
COMMITS_JOINED = "Your commits are now one, on top of that work. Only the files in your working tree count."
POSTPONED = "Your files are unchanged, since they can't be merged just now. That is done when you end."


class OfferReason(StrEnum):
    """Why a running agent should merge others' changes. Each value is a phrase for `offer_message`."""

    CONFLICT = "conflicts with your edits in"
    MEETING = "changes what you have changed too:"
    MOVED = "moves, renames or removes code that you have read:"
    STALE = "changes what you have read in"


class Offer(NamedTuple):
    """Why a running agent is advised to run `convoy-sync`, and the files that this concerns."""

    reason: OfferReason
    paths: Sequence[str]
    names: Sequence[str] = ()
    """The shared functions, or the definitions that are no longer in those files."""


def offer_message(offer: Offer, titles: Sequence[str], command: str) -> str:
    """Return the message that advises a running agent to merge others' changes by running `command`.

    The agent decides, since only it knows how much work it has left.
    """
    named = first_names([f"“{title}”" for title in titles], _NAMED)
    subject = first_names(offer.paths, _NAMED)
    if offer.names:
        subject = f"{first_names([f'`{name}`' for name in offer.names], _NAMED)} in {subject}"
    if offer.reason is OfferReason.MEETING:
        return (
            f"Work of others ({named}) {offer.reason} {subject}. Run `{command}` before you end, best "
            "together with your next command: it merges that work into your files, and shows what has to fit "
            "together. Otherwise you are called again for that."
        )
    return (
        f"Work of others ({named}) {offer.reason} {subject}. If that affects much code that you have yet to "
        f"write, run `{command}` first: it merges that work into your files, and shows what is new. "
        "Otherwise go on; it is merged and checked when you end, so that is no caveat."
    )


def refusal_to_merge(named: str) -> str:
    return f"Your files are unchanged, since these edits can't be merged as they are: {named}"
