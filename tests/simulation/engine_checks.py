"""Reads the engines' world at rest, writes nothing: what must be true of it, whatever struck it.

What has to be true of each single call is looked at as it begins: see `deliveries`.
"""

from collections import defaultdict
from collections.abc import Iterator

from codeconvoy.workers.runtime.bus.dead_letter import HEADER
from codeconvoy.workers.runtime.bus.protocol import Record, TopicPartition
from tests.simulation.counting import EFFECTS, NAME
from tests.simulation.engine_plans import GIVEN_UP, Mood, TaskPlan
from tests.simulation.engine_world import DEATHS, WORKER, SimulatedEngines
from tests.simulation.refold import differences, records_of, refold


def engine_problems(world: SimulatedEngines) -> list[str]:
    """Everything that is wrong; empty if nothing is."""
    found: list[str] = []
    for part in (_effects, _letters, _bystanders, _states, _counts, _committed):
        found += [f"{part.__name__}: {problem}" for problem in part(world)]
    return found


def _effects(world: SimulatedEngines) -> Iterator[str]:
    """Every task has taken effect, in the order of its key, and whatever it wrote is there. What is there
    twice counts once, as for all readers."""
    by_key = defaultdict[str, dict[str, str]](dict)
    also = set[str]()
    for record in records_of(world.broker, world.topics.events):
        word, _, rest = record.value.decode().partition(" ")
        if word in EFFECTS:
            by_key[record.key].setdefault(rest, word)
        elif word == "also":
            also.add(f"{record.key} {rest}")
    convicted = _convicted(world)
    for key, tasks in world.plan.by_key.items():
        due = {str(task.number): "gave-up" if _is_given_up(task, convicted) else "done" for task in tasks}
        # Whoever died of a task alone, three times, may have written its effect before.
        found = {one: due[one] if int(one) in convicted else word for one, word in by_key[key].items()}
        if list(found.items()) != list(due.items()):
            yield f"{key}: {found}, should be {due}"
    due_also = {
        f"{task.also} {task.number}"
        for tasks in world.plan.by_key.values()
        for task in tasks
        if task.also and not _is_given_up(task, convicted)
    }
    if not due_also <= also:
        yield f"also: {due_also - also} missing"


def _is_given_up(task: TaskPlan, convicted: set[int]) -> bool:
    return task.mood in GIVEN_UP or task.number in convicted


def _letters(world: SimulatedEngines) -> Iterator[str]:
    """What can't be read or done is in the dead letters, with its reason; nothing else is."""
    found = {
        tuple(letter.headers[name].decode() for name in ("topic", "partition", "offset", "reason"))
        for letter in _dead_letters(world)
    }
    convicted = _convicted(world)
    due = set[tuple[str, ...]]()
    for topic, plans in ((world.tasks, world.plan.tasks), (world.topics.events, world.plan.foreign)):
        for record in records_of(world.broker, topic):
            word, _, number = record.value.decode().partition(" ")
            reason = "no_marker" if word == "garbage" else None
            if word == "task":
                task = plans[int(number)]
                reason = GIVEN_UP.get(task.mood, "poison" if task.number in convicted else None)
            if reason is not None:
                due.add((topic, str(record.partition), str(record.offset), reason))
    if found != due:
        yield f"{found - due} too much, {due - found} missing"


def _bystanders(world: SimulatedEngines) -> Iterator[str]:
    """Nothing is given up as a killer but what was in flight alone when its process died, three times."""
    for letter in _dead_letters(world):
        at = int(letter.headers["partition"]), int(letter.headers["offset"])
        task = _task_at(world, *at)
        if letter.headers["reason"] != b"poison" or task is None or task.mood is Mood.POISON:
            continue
        deaths = world.deliveries.deaths_alone[WORKER, *at]
        if deaths < DEATHS:
            yield f"offset {at} ({task.mood}) was given up after {deaths} deaths alone"


def _convicted(world: SimulatedEngines) -> set[int]:
    """Tasks that were given up since their process was killed three times while they ran alone."""
    found = set[int]()
    for letter in _dead_letters(world):
        at = int(letter.headers["partition"]), int(letter.headers["offset"])
        task = _task_at(world, *at)
        is_poison = letter.headers["reason"] == b"poison"
        if task is not None and is_poison and world.deliveries.deaths_alone[WORKER, *at] >= DEATHS:
            found.add(task.number)
    return found


def _dead_letters(world: SimulatedEngines) -> Iterator[Record]:
    for letter in records_of(world.broker, world.topics.dead_letters):
        if HEADER in letter.headers:
            yield letter


def _task_at(world: SimulatedEngines, partition: int, offset: int) -> TaskPlan | None:
    entries = world.broker.logs[TopicPartition(world.tasks, partition)].entries
    record = entries[offset].record if offset < len(entries) else None
    word, _, number = record.value.decode().partition(" ") if record is not None else ("", "", "")
    if word == "task":
        return world.plan.tasks[int(number)]
    return None


def _states(world: SimulatedEngines) -> Iterator[str]:
    """What the fold engines wrote piece by piece is, byte for byte, what one fold gives."""
    folded = refold(world.counting, world.broker)
    yield from differences({NAME: folded}, world.stores)


def _counts(world: SimulatedEngines) -> Iterator[str]:
    """The fold's outputs are on the logs, in the order of their keys. What is there twice counts once."""
    found = defaultdict[str, list[bytes]](list)
    due = defaultdict[str, list[bytes]](list)
    echoes = set[tuple[str, bytes]]()
    for output in refold(world.counting, world.broker).outputs:
        if output.topic == world.topics.jobs:
            due[output.key].append(output.value)
        else:
            echoes.add((output.key, output.value))
    for record in records_of(world.broker, world.topics.jobs):
        found[record.key].append(record.value)
    for key in sorted(found.keys() | due.keys()):
        if (known := list(dict.fromkeys(found[key]))) != due[key]:
            yield f"{key}: {known}, should be {due[key]}"
    wrote = {
        (record.key, record.value)
        for record in records_of(world.broker, world.topics.events)
        if record.value.startswith(b"echo ")
    }
    if wrote != echoes:
        yield f"echoes: {wrote - echoes} too much, {echoes - wrote} missing"


def _committed(world: SimulatedEngines) -> Iterator[str]:
    """In the end nothing is left to do: the workers stand at the ends of their queues."""
    yield from world.behind()
