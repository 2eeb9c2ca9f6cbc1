"""Converts the values of options to those of a job's fields."""

from collections.abc import Sequence

from codeconvoy.schemas.errors import BadInput


def distinct_names(given: str | Sequence[str]) -> tuple[str, ...]:
    if isinstance(given, str):
        return (given,)
    return tuple(dict.fromkeys(given))


def ci_check_names(given: str | Sequence[str]) -> tuple[str, ...]:
    names = distinct_names(given)
    if not all(name.strip() for name in names):
        raise BadInput("name", "it is empty", "Give the name of a check, as the forge shows it")
    return names
