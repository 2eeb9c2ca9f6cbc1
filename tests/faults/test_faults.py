"""Crashes at exact steps, zombies, restarts, and lost services, on real processes, a real Kafka and a real
Redis. After each of them the job ends and nothing is lost, doubled or out of order; see `fault_world`.
"""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from signal import SIGKILL, SIGSTOP

import pytest

from tests.support.processes.fault_process import Step
from tests.support.processes.fault_schedule import OTHER, SCALED, schedule
from tests.support.processes.fault_storm import Storm
from tests.support.processes.fault_world import (
    HUBS,
    KEEPER,
    QUICK,
    ROLES,
    SLOTS,
    FaultWorld,
    partition,
    paths_of,
    world,
    world_on,
)
from tests.support.processes.fleets import FOLDS, READY_SECONDS, SHARED, until

SEED_VARIABLE = "CONVOY_FAULT_SEED"
STEPS = {"scribe": Step.REPLIED, "clerk": Step.WRITTEN, "editor": Step.COMMITTED, "writer": Step.STORED}
"""Each role has its worker stopped at another step."""
UNSTORED = {role for role, step in STEPS.items() if step is Step.REPLIED}
"""Their workers have lost at least one reply. What is stored is not paid for again."""
PROTOCOLS = {ROLES[0]: "classic", KEEPER: "consumer"}
MOVED_SECONDS = 40.0
"""Less than the 45 s after which a client's default settings miss a member."""


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[FaultWorld]:
    with world(tmp_path_factory.mktemp("faults"), QUICK) as started:
        yield started


@pytest.fixture
def here(shared: FaultWorld) -> Iterator[FaultWorld]:
    """With everything as if there had been no test before."""
    shared.calm()
    yield shared
    shared.calm()


def kill_at_steps(here: FaultWorld, tmp_path: Path, roles: Sequence[str], tasks_a_partition: int) -> None:
    """Kill one of the two workers of each role at the role's step, and see the other finish the job."""
    repo = tmp_path / "repo"
    here.have(SHARED, *roles, *(f"{role}/1" for role in roles))
    tasks = {role: paths_of(tmp_path.name, role, tasks_a_partition) for role in roles}
    for role in roles:
        here.traps.set(role, STEPS[role], SIGKILL)
    job_id = here.submit(repo, tasks)
    here.wait_sprung(*roles)
    here.wait_end(job_id, repo, tasks)
    here.check()
    here.check_repeated(UNSTORED & set(roles))


@pytest.mark.smoke
def test_a_worker_killed_after_a_reply_has_its_tasks_done_elsewhere(kafka, redis_url, prefix, tmp_path):
    with world_on(kafka, redis_url, prefix, tmp_path, {}) as here:
        kill_at_steps(here, tmp_path, sorted(UNSTORED), 1)


def test_a_worker_killed_at_a_later_step_has_its_tasks_done_elsewhere(here, tmp_path):
    # More than the slots: work is left when the first commit has ended.
    kill_at_steps(here, tmp_path, [role for role in ROLES if role not in UNSTORED], 2)


def test_a_worker_stopped_past_its_session_does_no_harm_when_it_goes_on(
    here: FaultWorld, tmp_path: Path
) -> None:
    repo = tmp_path / "repo"
    here.have(SHARED, KEEPER, *ROLES, *(f"{role}/1" for role in ROLES))
    # More than the slots: a zombie that goes on has tasks in its queue that others have done.
    files = {role: paths_of(tmp_path.name, role, 2) for role in ROLES}
    tasks = {**files, KEEPER: ("held.py",)}
    here.gates.hold(KEEPER)
    for role, step in STEPS.items():
        here.traps.set(role, step, SIGSTOP)
    job_id = here.submit(repo, tasks)
    here.wait_sprung(*ROLES)
    here.wait_taken_over("clerk/1")
    here.resume("clerk")
    for role, paths in files.items():
        here.wait_done(role, paths)
    for role in ROLES:
        here.resume(role)
    for role in ROLES:
        here.wait_shared(role)
    here.gates.release(KEEPER)
    here.wait_end(job_id, repo, tasks)
    here.check()
    here.check_repeated(UNSTORED)


@pytest.mark.parametrize("lost", ["kafka+redis", "redis"])
def test_services_killed_in_the_middle_of_calls(here: FaultWorld, tmp_path: Path, lost: str) -> None:
    repo = tmp_path / "repo"
    here.have(SHARED, *ROLES[:2])
    tasks = dict.fromkeys(ROLES[:2], paths_of(tmp_path.name, "file", 1))
    for role in tasks:
        here.gates.hold(role)
    job_id = here.submit(repo, tasks)
    for role in tasks:
        here.wait_called(role, SLOTS)
    here.kill_services(*lost.split("+"))
    # The replies come while nothing can be committed.
    for role in tasks:
        here.gates.release(role)
    until(lambda: not here.agents(), "all calls have ended")
    here.start_services(*lost.split("+"))
    here.wait_end(job_id, repo, tasks)
    here.check()


def test_a_broker_killed_in_the_middle_of_everything(here: FaultWorld, tmp_path: Path) -> None:
    repo = tmp_path / "repo"
    here.have(SHARED, *ROLES[:2])
    tasks = dict.fromkeys(ROLES[:2], paths_of(tmp_path.name, "file", 2))
    job_id = here.submit(repo, tasks)
    # The first conflicts are being resolved: everybody writes.
    for role in tasks:
        here.wait_called(role, 2 * SLOTS + 1)
    here.kill_services("kafka")
    here.start_services("kafka")
    here.wait_end(job_id, repo, tasks)
    here.check()


def test_with_the_settings_that_ship_tasks_of_a_killed_worker_soon_run_elsewhere(
    here: FaultWorld, tmp_path: Path
) -> None:
    repo = tmp_path / "repo"
    here.have(SHARED)
    for role, protocol in PROTOCOLS.items():
        here.launch(f"{role}/8", f"{role}/9", CONVOY_KAFKA_OPTIONS="{}", CONVOY_GROUP_PROTOCOL=protocol)
    tasks = {role: paths_of(tmp_path.name, role, 1) for role in PROTOCOLS}
    theirs: dict[str, tuple[str, ...]] = {}
    for role, paths in tasks.items():
        share = here.wait_shared(role)[f"{role}/8"]
        theirs[role] = tuple(path for path in paths if partition(tmp_path.name, path) in share)
        for path in theirs[role]:
            here.gates.hold(role, path)
    job_id = here.submit(repo, tasks)
    for role, paths in theirs.items():
        here.wait_begun(f"{role}/8", paths, len(paths), READY_SECONDS)
        here.kill(f"{role}/8")
    for role, paths in theirs.items():
        here.wait_begun(f"{role}/9", paths, 1, MOVED_SECONDS)
        for path in paths:
            here.gates.release(role, path)
    here.wait_end(job_id, repo, tasks)
    here.check()


def test_folds_killed_or_stopped_while_they_write(here: FaultWorld, tmp_path: Path) -> None:
    repo = tmp_path / "repo"
    here.have(*HUBS, *ROLES)
    # All sign the same lines, so that from the second on there is something for each fold to say.
    tasks = dict.fromkeys(ROLES, paths_of(tmp_path.name, "file", 1))
    for role in ROLES:
        here.gates.hold(role)
    job_id = here.submit(repo, tasks)
    # Or the folds would run into their traps over the import, and no call could begin without them.
    for role in ROLES:
        here.wait_called(role, SLOTS)
    first, second, third, last = ROLES
    here.gates.release(first)
    # Only the detector surely writes several records at once, and the projector writes none.
    halved = {"detector": Step.HALVED, "orchestrator": Step.WRITTEN, "projector": Step.WRITTEN}
    committed = {"detector": Step.COMMITTED, "orchestrator": Step.COMMITTED, "projector": Step.WRITTEN}
    for role, steps in ((second, halved), (third, committed)):
        for name, step in steps.items():
            here.traps.set(name, step, SIGKILL)
        here.gates.release(role)
        here.wait_sprung(*FOLDS, supervised=True)
        here.traps.clear()
    # They would store their states when others have gone on from there.
    for name in FOLDS:
        here.traps.set(name, Step.WRITTEN, SIGSTOP)
    here.gates.release(last)
    here.wait_sprung(*FOLDS)
    here.start(*(f"{name}/1" for name in FOLDS))
    here.wait_end(job_id, repo, tasks)
    for name in FOLDS:
        here.resume(name)
    for name in FOLDS:
        here.wait_shared(name)
    here.check()


def test_a_schedule_of_faults_drawn_from_a_seed(here: FaultWorld, tmp_path: Path) -> None:
    seed = int(os.environ.get(SEED_VARIABLE, "1"))
    faults = schedule(seed)
    print(
        f"replay: {SEED_VARIABLE}={seed} pytest tests/faults/test_faults.py -k schedule",
        *faults,
        sep="\n",
    )
    here.have(*HUBS, SCALED, OTHER)
    storm = Storm(here, tmp_path)
    storm.strike(faults)
    storm.recover()
    here.check()
