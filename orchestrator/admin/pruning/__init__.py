"""Deletes finished work from Kafka, Redis and the workers' caches: `convoy prune`.

Suppose that job A was merged two months ago, and that job B, whose records follow A's, has an open pull
request.

1. `survey` reads the fleet. `log_scan` notes the *subjects* of each record: the jobs, workspaces or groups
   that it belongs to.
2. `holds` finds the reasons to keep a subject, its *holds*. B has one, its pull request. A has none.
3. `plan` decides to remove A, and to *cut* each partition: to delete its records before the first one of B.
4. `prune` writes *marks* to `dead-letters`, which list A's keys so that all readers skip A's records. Then
   `completion` erases A's states in Redis, and `prune` has Kafka delete the records.

The span from the first mark to the end of the erasure is a *run*. If the command is killed during a run, a
process of the fleet completes the run: see `watch`.
"""
