"""The message to an agent whose user has edited its draft."""


def edited_by_hand_message(next_step: str) -> str:
    return (
        "Read each file again before you edit it: the user has edited your work by hand since your last "
        f"turn. Keep what they intended.\n\n{next_step}"
    )
