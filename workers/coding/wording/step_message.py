"""How the agent of a plan's step is asked to work. The plan itself comes with its task.

Without these rules, agents that work at the same time spend much of their time on stand-ins for each other's
modules, and on tests that nobody has asked for.
"""

from codeconvoy.schemas.parts.step_notes import MAX_NOTE_BYTES

NOTE_COMMAND = "convoy-note"
"""The path of the command in the agent's home."""
# Claude Code gets notes while it runs. Other programs would have to be interrupted for them.
_FETCH_NOTES = (
    " Without a text, it prints their notes. Run that once before you end, together with another command."
)
_CHECKED_LATER = ": the merged result is checked, and you are called again if it fails"


def step_rules(*, is_checked: bool, gets_notes: bool) -> str:
    """Return the rules for the agent of a step.

    Args:
        is_checked: a gate runs the check on the step's merged result.
        gets_notes: the agent's program takes messages while it runs.
    """
    rules = (
        "The user waits for the slowest step, so write your part and end. Run only tests that take seconds, "
        f"and no fuzzing, benchmark or comparison of your own{_CHECKED_LATER if is_checked else ''}.",
        "If you need code of a step that is not done, use it as the plan and its contract describe it. Don't "
        "write that code, and write no stand-in, stub or mock for it, not even for a trial run.",
        "Add only the tests that the goal asks for or that your own part needs. If a new test needs a step "
        "that your files lack, and that is not merged together with yours, leave the test out and name it "
        'as "further_work". Run what can run without the other steps. That the rest is untested is no '
        "caveat.",
        "If you settle something that another step must know, such as a case that the contract leaves open, "
        f"run `~/{NOTE_COMMAND} 'TEXT'` at once. It sends up to {MAX_NOTE_BYTES} bytes to the other agents, "
        f"who don't reply.{'' if gets_notes else _FETCH_NOTES}",
        'If a part of your own step is missing when you end, your outcome is "incomplete". If the plan\'s '
        "goal needs work that no step covers, don't do it: add "
        '"further_work": ["what is missing"] to your line of JSON. Ideas for polish don\'t belong there.',
        "Keep your final message short. Don't repeat the contract or list your functions.",
    )
    return "\n* ".join(("How to work on a step:", *rules))
