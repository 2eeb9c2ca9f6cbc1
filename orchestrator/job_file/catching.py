"""Turns a function that raises `BadInput` into one that yields the error, for a list of a job's problems."""

from collections.abc import Callable, Iterator

from codeconvoy.schemas.errors import BadInput


def caught[*Arguments](check: Callable[[*Arguments], object], *arguments: *Arguments) -> Iterator[BadInput]:
    try:
        check(*arguments)
    except BadInput as error:
        yield error
