"""The two engines, one of which drives every consumer of the fleet.

The pool engine runs slow tasks side by side. Each worker is a `PoolEngine` around a `Handler`. Its name means
a pool of slots for tasks, and has nothing to do with an operator's pools of workers.

The fold engine makes quick decisions in the order of a log. The detector, the projector and the orchestrator
are `FoldEngine`s around a `FoldConsumer`, whose pure `step` turns a state and a record into the next state
and some outputs.

Both follow one rule: store the position only after Kafka has acknowledged the outputs. So a crash repeats
work, and loses none. A repeated output has the same id, and its reader ignores it, so neither engine needs
Kafka's transactions.

One record
----------

A task with the key `shop:cart.py` is at offset 7 of a partition of `tasks.isort`. The pool engine:

1. Polls it into the lane of its key. A lane runs one task at a time (`lanes`).
2. Starts it when the lane and a slot are free (`fair_shares`), after noting the start in Redis (`starter`).
3. Writes the proposal that the handler returns. Once that is acknowledged, the lane goes on (`pool_tasks`).
4. Commits the lowest offset that is not done (`committer`). If task 6 still runs, that is 6, and the commit's
   metadata marks 7 as done (`done_offsets`).

The proposal is now at offset 40 of a partition of `proposals`, with the key `shop`. The detector's engine:

1. Polls it, in a batch.
2. Loads the state of `shop` (`fold_states`), and calls `step`.
3. Writes the outputs, an event and an answer for the job, and waits until they are acknowledged.
4. Stores the new state and the next offset, 41, in one atomic write to Redis.

The offset in Redis is called M. Once a second, it is also committed to the consumer group, and there it is
called N.

One crash
---------

A process with both engines is killed while each is between its steps 3 and 4. Others get its partitions.

The next pool engine gets task 7 again. Its handler finds that the round is answered, or proposes the stored
result again, so the agent is not paid twice. The start that is still in Redis counts as a crash, and a task
that keeps killing its process becomes a dead letter (`crash_counts`).

The next fold engine finds M = 40 with the old state, and so writes the same outputs again. If the first
process was only frozen and wakes up, Redis refuses its state, because the partition has another owner.

If Redis is lost too, M is gone. The log is then folded from its beginning, and N shows which outputs were
written already. Readers of the states wait until the fold has reached the end of the log.

Other cases
-----------

    pool engine   a partition moves while its task runs     `pool_rebalances`, `handovers`, `leases`
                  one worker is full, and another is free   `sharing`, `loans`
                  tasks fail only on this worker            `sickness`, `peers`
                  the worker is asked to stop               `grace_period`
    fold engine   a broker loses acknowledged outputs       `recent_outputs`
                  idle states fill Redis                    `archiver`, `archive`
    both          a record has an unknown schema            `stopped_partitions`
                  the position is no longer on the log      `start_offsets`
                  an operator looks at the process          `health`, `metrics`
"""
