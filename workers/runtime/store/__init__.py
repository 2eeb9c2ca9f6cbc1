"""Stores the states of folds in Redis.

`partition_state` keeps one hash for each partition. `reads` batches reads, and `scripts` batches Lua calls.
"""
