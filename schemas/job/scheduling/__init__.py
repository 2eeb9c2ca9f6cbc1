"""Decides which tasks of a job may start.

A task waits for the tasks that it `needs`, and gets their answers from `need_answers`. `task_graph` validates
these needs. `parallel` limits how many agents work at once, and asks `pacing` how many the budget allows.
Before any of that, a job of a `group` waits for its admission, in `membership`.
"""
