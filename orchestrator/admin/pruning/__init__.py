"""Deletes finished work from Kafka, Redis and the caches: `convoy prune`.

`survey` reads the fleet, `holds` finds the reasons to keep a job, and `plan` decides. `prune` takes the
steps, and `completion` has those that any process can take over. `watch` is the part of running processes.
"""
