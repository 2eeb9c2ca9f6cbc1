"""Routes the tasks of each repository to a pool: a set of workers that have that repository's tools."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import RUNNER_ROLE
from codeconvoy.schemas.queues import check_pool, queue_name
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.git.remote.allowed import AllowedPlaces, check_repository_pattern
lazy from codeconvoy.workers.git.remote.remotes import without_login


@dataclass(frozen=True, slots=True)
class PoolMap:
    """The operator's choice of a pool for each repository."""

    rules: tuple[tuple[str, str], ...] = ()
    """Pairs of a pool and a pattern of repositories. The first match decides."""

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(pool for pool, _ in self.rules))

    def pool_of(self, repository: str) -> str:
        """Return the pool of a repository; empty if no pattern matches."""
        for pool, pattern in self.rules:
            if AllowedPlaces(repositories=(pattern,)).allows(repository):
                return pool
        return ""


NO_POOLS = PoolMap()


def parse_rule(entry: str) -> tuple[str, str]:
    """Split NAME=PATTERN. The `ValueError` does not quote the entry, which may contain a login."""
    pool, separator, pattern = map(str.strip, entry.partition("="))
    if not separator:
        raise ValueError("each entry must be NAME=PATTERN, such as api=https://HOST/acme/api-*")
    try:
        check_pool(pool)
    except BadInput as error:
        raise ValueError(f"an entry does not begin with a pool name. {error.remedy}") from None
    return pool, without_login(check_repository_pattern(pattern))


def pooled_roles(roles: Mapping[str, Role]) -> tuple[str, ...]:
    """Return the roles that have a queue in each pool. Git and merges run none of a project's tools."""
    return RUNNER_ROLE, *(name for name, role in roles.items() if role.kind is not RoleKind.MERGE)


def pool_queues(roles: Mapping[str, Role], pools: Iterable[str]) -> tuple[str, ...]:
    return tuple(queue_name(role, pool) for pool in pools if pool for role in pooled_roles(roles))


def queue_for(role: str, pool: str, roles: Mapping[str, Role]) -> str:
    """Return the queue on which a role gets the tasks of a pool's jobs."""
    return queue_name(role, pool) if role in pooled_roles(roles) else role
