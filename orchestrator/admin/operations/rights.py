"""The rights that each process needs on a Kafka that denies by default, as ACLs."""

import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from codeconvoy.orchestrator.hosting.processes.access import Access, access_by_process, pools_of
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.topics import Topics

OPERATOR = "operator"
"""The principal of the person who runs `convoy` commands. Only Kafka's administrator deletes topics."""


class Resource(StrEnum):
    """A kind of Kafka resource, as kafka-acls.sh names it."""

    TOPIC = "topic"
    GROUP = "group"


class Pattern(StrEnum):
    """Whether a right applies to one name, or to all names with a prefix."""

    LITERAL = "literal"
    PREFIXED = "prefixed"


class Operation(StrEnum):
    """An operation of a Kafka ACL. READ, WRITE and DELETE include DESCRIBE."""

    READ = "Read"
    WRITE = "Write"
    CREATE = "Create"
    DELETE = "Delete"
    DESCRIBE = "Describe"
    DESCRIBE_CONFIGS = "DescribeConfigs"


@dataclass(frozen=True, slots=True)
class Right:
    """One operation on one topic or group, or on all that share a prefix."""

    operation: Operation
    resource: Resource
    name: str
    pattern: Pattern = Pattern.LITERAL


@dataclass(frozen=True, slots=True)
class Grant:
    """The Kafka ACLs that one process needs, and the principal that gets them."""

    process: str
    principal: str
    rights: tuple[Right, ...]


def rights_by_process(
    topics: Topics, roles: Mapping[str, Role], has_daily_ceiling: bool = False, pools: Collection[str] = ()
) -> Mapping[str, tuple[Right, ...]]:
    """Return the minimal Kafka ACLs that each process of a fleet needs, by the process's name.

    The entry `operator` is for the person who runs `convoy` commands.
    """
    operations = (Operation.READ, Operation.WRITE, Operation.CREATE)
    return {
        **{
            name: _rights(topics, access)
            for name, access in access_by_process(topics, roles, has_daily_ceiling, pools).items()
        },
        OPERATOR: (
            *_on_all(topics, Resource.TOPIC, *operations, Operation.DESCRIBE_CONFIGS),
            *_on_all(topics, Resource.GROUP, Operation.DESCRIBE),
        ),
    }


def grants(
    topics: Topics,
    roles: Mapping[str, Role],
    processes: Sequence[str],
    principal: str,
    has_daily_ceiling: bool = False,
    pools: Collection[str] = (),
) -> Sequence[Grant]:
    """Return the grants that these processes need, or that all processes need if none is named.

    `processes` are names of `rights_by_process`. In `principal`, {prefix} and {process} are replaced.

    Raises:
        BadInput: there is no such process.
    """
    known = rights_by_process(topics, roles, has_daily_ceiling, (*pools, *pools_of(processes)))
    check_processes(processes, known)
    return [
        Grant(
            name,
            principal.replace("{prefix}", topics.prefix).replace("{process}", name),
            known[name],
        )
        for name in processes or known
    ]


def check_processes(processes: Iterable[str], known: Collection[str]) -> None:
    if unknown := [name for name in processes if name not in known]:
        raise BadInput("PROCESS", f"there is no {unknown[0]!r}", f"Use one of {', '.join(known)}")


def commands(grant: Grant) -> Sequence[str]:
    """Return the options of kafka-acls.sh that give a process its rights, in as few calls as possible."""
    named: dict[tuple[Pattern, Operation], list[str]] = {}
    for right in grant.rights:
        named.setdefault((right.pattern, right.operation), []).extend((f"--{right.resource}", right.name))
    calls: dict[tuple[Pattern, tuple[str, ...]], list[str]] = {}
    for (pattern, operation), resources in named.items():
        calls.setdefault((pattern, tuple(resources)), []).extend(("--operation", operation))
    lines = []
    for (pattern, resource_options), operations in calls.items():
        arguments = ["--add", "--allow-principal", grant.principal, *operations]
        if pattern is Pattern.PREFIXED:
            arguments += ["--resource-pattern-type", pattern]
        lines.append(shlex.join((*arguments, *resource_options)))
    return lines


def _rights(topics: Topics, access: Access) -> tuple[Right, ...]:
    read = dict.fromkeys((*access.consumes.values(), *access.reads))
    creates = (Operation.CREATE, Operation.DESCRIBE) if access.creates_all else ()
    return (
        *(Right(Operation.READ, Resource.TOPIC, name) for name in read),
        *(Right(Operation.READ, Resource.GROUP, name) for name in access.consumes),
        *(Right(Operation.WRITE, Resource.TOPIC, name) for name in access.writes),
        *_on_all(topics, Resource.TOPIC, *creates),
    )


def _on_all(topics: Topics, resource: Resource, *operations: Operation) -> tuple[Right, ...]:
    return tuple(
        Right(operation, resource, f"{topics.prefix}.", Pattern.PREFIXED) for operation in operations
    )
