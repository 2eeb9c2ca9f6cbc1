"""The message to an agent whose user has edited its draft."""

EDITED_BY_HAND = (
    "Read each file again before you edit it: the user has edited your work by hand since your last "
    "turn. Keep what they intended."
)


def edited_by_hand_message(next_step: str) -> str:
    return f"{EDITED_BY_HAND}\n\n{next_step}"
