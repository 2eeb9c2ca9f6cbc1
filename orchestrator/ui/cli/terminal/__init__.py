"""Formats jobs, tasks and events as lines for a terminal.

`screen` lays out a running job, `job_events` reports its changes line by line, and `summary` reports its end.
"""
