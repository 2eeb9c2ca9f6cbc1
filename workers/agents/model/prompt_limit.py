"""How long the prompts of a role may be."""

from codeconvoy.schemas.roles import Role
from codeconvoy.workers.agents.model.prompts import MAX_PROMPT_CHARS
from codeconvoy.workers.llm.provider import DEFAULT_MAX_OUTPUT_TOKENS
from codeconvoy.workers.llm.providers.context_window import context_window
from codeconvoy.workers.source_code import tokens


def prompt_limit(role: Role) -> int:
    """The characters that a role's prompts may have: what its option says, or what its model takes.

    Of the model's context, where that is known, room is left for two answers: the one that is asked
    for, and an earlier one that was no good and is shown to the model again.
    """
    if "max_prompt_chars" in role.options:
        return int(role.options["max_prompt_chars"])
    window = context_window(role.provider, role.model)
    if window is None:
        return MAX_PROMPT_CHARS
    answers = 2 * int(role.options.get("max_output_tokens", DEFAULT_MAX_OUTPUT_TOKENS))
    return min(MAX_PROMPT_CHARS, tokens.room(max(window - answers, window // 2)))
