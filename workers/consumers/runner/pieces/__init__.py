"""Carries the pieces of a check between the runners of a pool. `checks/pieces.py` decides where each runs.

Suppose that runner A has a workspace's gate, and that runner B is idle.

1. B reports its idle cores to Redis every two seconds (`board`), and A reads that report.
2. A writes the command and the queued edits to the topic `results`, once for all shards (`messages`).
3. A offers shard 2 of 8 to B through Redis (`sending`). A partition of `tasks.runner` could not do that: it
   belongs to one runner, whether or not that runner is idle.
4. B books its cores, builds the tree from its own mirror, compares its hash, and runs the shard (`taking`).
5. B writes the outcome and the output to `results`, and reports through Redis that it is done.

Meanwhile both renew a key in Redis. If B's key expires, the shard runs elsewhere. If A's does, B stops. Each
offer has an id of its own, so a late or repeated answer is never taken for that of another offer.
"""
