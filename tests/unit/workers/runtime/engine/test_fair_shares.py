"""Tasks of equal priority share a worker's slots, by owner and then by job."""

from collections import Counter
from itertools import count

from codeconvoy.schemas.topics import JOB_HEADER, OWNER_HEADER, PRIORITY_HEADER
from codeconvoy.workers.runtime.bus.protocol import Record
from codeconvoy.workers.runtime.engine.done_offsets import Offsets
from codeconvoy.workers.runtime.engine.lanes import Assignment, Delivery, Lanes

OFFSETS = count()


def queue(lanes, owner, job, tasks=1, priority=0):
    headers = {OWNER_HEADER: owner.encode(), JOB_HEADER: job.encode(), PRIORITY_HEADER: b"%d" % priority}
    for _ in range(tasks):
        offset = next(OFFSETS)
        record = Record("t", offset % 3, offset, f"{job}/{offset}", b"", headers)
        lanes.add(Delivery(record, Assignment(record.at, Offsets(0))))


def job_of(lane):
    return lane.key[1].partition("/")[0]


def fill(lanes):
    return list(iter(lanes.next, None))


def test_owners_get_equal_shares_and_divide_them_among_their_jobs():
    lanes = Lanes(12)
    for owner, job in [("a", "a1"), ("a", "a2"), ("b", "b1"), ("", "x"), ("", "y")]:
        queue(lanes, owner, job, 50)
    assert Counter(map(job_of, fill(lanes))) == {"a1": 2, "a2": 2, "b1": 4, "x": 2, "y": 2}


def test_a_producer_in_a_loop_gets_every_other_slot_in_the_order_of_its_jobs():
    lanes = Lanes(1)
    for number in range(1_000):
        queue(lanes, "loop", str(number))
    lane = lanes.next()
    queue(lanes, "b", "b", 2)
    begun = []
    for _ in range(5):
        lanes.give_back(lane)
        lane = lanes.next()
        begun.append(job_of(lane))
    assert begun == ["b", "1", "b", "2", "3"]


def test_long_tasks_win_no_more_slots_than_short_ones():
    lanes = Lanes(4)
    queue(lanes, "a", "long", 50)
    queue(lanes, "b", "short", 50)
    lane = next(lane for lane in fill(lanes) if job_of(lane) == "short")
    for _ in range(10):
        lanes.give_back(lane)
        lane = lanes.next()
        assert job_of(lane) == "short"


def test_one_owner_gets_all_slots_and_each_other_owner_one_of_the_reserve():
    lanes = Lanes(4, reserve_slots=2)
    queue(lanes, "a", "slow", 9, priority=5)
    assert len(fill(lanes)) == 4
    for owner in "bcd":
        queue(lanes, owner, owner, 3)
    begun = fill(lanes)
    assert list(map(job_of, begun)) == ["b", "c"]
    lanes.give_back(begun[0])
    assert list(map(job_of, fill(lanes))) == ["d"]


def test_priority_comes_before_fairness():
    lanes = Lanes(4)
    queue(lanes, "a", "plain", 9)
    queue(lanes, "b", "urgent", 3, priority=1)
    assert [job_of(lane) for lane in fill(lanes)] == ["urgent", "urgent", "urgent", "plain"]


def test_owners_at_a_ceiling_leave_the_slot_to_others_and_keep_their_priority():
    lanes = Lanes(1)
    queue(lanes, "a", "paused", 100, priority=5)
    queue(lanes, "b", "paused", 100, priority=5)
    queue(lanes, "c", "plain", 9)
    for _ in "ab":
        lanes.again(lanes.next(), until=15, is_put_off=True)
    lane = lanes.next()
    assert job_of(lane) == "plain"
    lanes.give_back(lane)
    assert job_of(lanes.next()) == "paused"


def test_an_ordinary_retry_lets_no_lower_priority_pass():
    lanes = Lanes(1)
    queue(lanes, "a", "urgent", 2, priority=5)
    queue(lanes, "b", "plain")
    lanes.again(lanes.next(), until=15)
    assert job_of(lanes.next()) == "urgent"


def test_an_earlier_pause_on_an_idle_worker_lets_no_lower_priority_pass():
    lanes = Lanes(2)
    queue(lanes, "a", "paused")
    lanes.again(lanes.next(), until=15, is_put_off=True)
    assert lanes.next() is None
    queue(lanes, "a", "urgent", 2, priority=5)
    queue(lanes, "b", "plain", 2)
    assert [job_of(lane) for lane in fill(lanes)] == ["urgent", "urgent"]
