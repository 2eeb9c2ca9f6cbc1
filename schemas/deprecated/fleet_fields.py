"""Keeps the arguments and attributes of `Fleet` working that are now fields of its `settings`."""

import inspect
import warnings
from collections.abc import Callable
from dataclasses import replace
from operator import attrgetter
from typing import Any, TypeVar

T = TypeVar("T")

_OLD_PARAMETERS = (
    *("bus", "redis", "redis_prefix", "codec", "topics", "roles", "credentials", "cache", "now", "redact"),
    *("tracing", "keep", "unsandboxed", "servers", "own_machine", "sandbox", "identity", "gate_checks"),
)
_MOVED = ("cache", "unsandboxed", "servers", "own_machine", "sandbox", "identity", "gate_checks")


def with_old_fleet_fields(make_settings: Callable[..., Any]) -> Callable[[type[T]], type[T]]:
    """Return the decorator for `Fleet`, whose own parameters are keyword-only."""

    def decorate(cls: Any) -> Any:
        initialize = cls.__init__
        current = inspect.signature(cls).parameters
        either = inspect.Parameter.POSITIONAL_OR_KEYWORD
        keyword = inspect.Parameter.KEYWORD_ONLY
        signature = inspect.Signature(
            [inspect.Parameter(name, either, default=None) for name in _OLD_PARAMETERS]
            + [
                inspect.Parameter(name, keyword, default=None)
                for name in current
                if name not in _OLD_PARAMETERS
            ]
        )

        def translate(self: object, *args: object, **kwargs: object) -> None:
            arguments = signature.bind(*args, **kwargs).arguments
            if moved := {name: arguments.pop(name) for name in _MOVED if name in arguments}:
                message = f"Fleet({', '.join(moved)}) is deprecated. Pass settings=WorkerSettings(…)"
                warnings.warn(message, DeprecationWarning, stacklevel=2)
                settings = arguments.get("settings")
                arguments["settings"] = replace(settings, **moved) if settings else make_settings(**moved)
            initialize(self, **arguments)

        cls.__init__ = translate
        cls.__signature__ = signature
        for name in _MOVED:
            setattr(cls, name, property(attrgetter(f"settings.{name}")))
        return cls

    return decorate
