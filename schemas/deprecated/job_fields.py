"""Translates the job fields of earlier versions."""

from collections.abc import Mapping
from typing import Any


def current_fields(job: Mapping[str, Any]) -> tuple[dict[str, Any], list[str]]:
    """Return the job in today's fields, and the deprecated ones that it has used."""
    used = [name for name in ("together", "unsandboxed") if name in job]
    fields = {name: value for name, value in job.items() if name not in used}
    if fields.get("on_move") == "repair":
        return fields | {"on_move": "tell"}, [*used, "on_move: repair"]
    return fields, used
