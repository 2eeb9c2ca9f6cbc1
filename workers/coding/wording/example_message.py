"""Writes the message that shows a campaign's agent earlier work as an example to follow.

That work is the groundwork, which was done to prepare the campaign's tasks, or else the pilot: its first
tasks.
"""

from collections.abc import Sequence

from codeconvoy.schemas.parts.campaign_records import Example
from codeconvoy.workers.agents.prompt_parts import fenced
from codeconvoy.workers.coding.wording.messages import listed
from codeconvoy.workers.coding.wording.script_message import script_example

MAX_DIFF_CHARS = 16_000
_GROUNDWORK = (
    "Build on the groundwork for your task, which is in the project already: use what it provides instead "
    "of writing your own, and follow its example."
)
_PILOT = (
    "Earlier agents have fixed other problems as shown below. Follow their example and reuse what they have "
    "added, unless a rule from the user says otherwise."
)


def example_message(example: Example, diffs: Sequence[tuple[str, str]]) -> str:
    """Return a message that shows a campaign's agent the diffs of earlier work, and asks it to follow them.

    `diffs` are pairs of a path and a diff. Files that don't fit into `MAX_DIFF_CHARS` are only named.
    """
    shown = list[str]()
    left_out = dict[str, None]()
    room = MAX_DIFF_CHARS
    for path, diff in diffs:
        if 0 < len(diff) <= room:
            shown.append(diff)
            room -= len(diff)
        else:
            left_out[path] = None
    introduction = _GROUNDWORK if example.is_groundwork else _PILOT
    parts = (
        script_example(example.script) if example.script else introduction,
        fenced("The diff:", "".join(shown)) if shown else "",
        f"Changes of these files are too long to show here: {listed(tuple(left_out))}" if left_out else "",
    )
    if diffs:
        return "\n".join(filter(None, parts))
    return ""
