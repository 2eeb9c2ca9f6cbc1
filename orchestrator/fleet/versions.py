"""The oldest supported versions of the programs that a fleet needs."""

import re

OLDEST = {"git": (2, 34), "Redis": (6, 0), "Kafka": (3, 7)}


def oldest(program: str) -> str:
    return "{} {}.{}".format(program, *OLDEST[program])


def why_too_old(program: str, version: str) -> str:
    """Return why a version is not supported; empty if it is, or if it is not a version."""
    match = re.match(r"(\d+)\.(\d+)", version)
    if match and (int(match[1]), int(match[2])) < OLDEST[program]:
        return f"{program} {version} is too old: codeconvoy needs {oldest(program)} or later"
    return ""
