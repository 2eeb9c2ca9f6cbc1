"""The names of queues: `runner` for a role, and `runner.api` for that role in the pool `api`.

Topics, consumer groups, metrics and `convoy worker` all use this one name.
"""

import re

from codeconvoy.schemas.errors import BadInput

_POOL = re.compile(r"[a-z][a-z0-9-]{0,19}\Z")


def check_pool(pool: str) -> str:
    """Return the name of a pool, or raise `BadInput` if it can't be part of a topic name."""
    if not _POOL.match(pool):
        remedy = "Use 1 to 20 lower-case letters, digits and dashes, a letter first"
        raise BadInput("pool", f"{pool!r} is not a pool name", remedy)
    return pool


def queue_name(role: str, pool: str) -> str:
    return f"{role}.{pool}" if pool else role


def split_queue(queue: str) -> tuple[str, str]:
    """Return the role and the pool, which may be empty. Raises as `check_pool`."""
    role, dot, pool = queue.partition(".")
    return role, check_pool(pool) if dot else ""


def describe_queue(queue: str) -> str:
    role, pool = split_queue(queue)
    return f"role {role} in pool {pool}" if pool else f"role {role}"
