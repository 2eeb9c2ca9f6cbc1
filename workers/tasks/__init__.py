"""Handles tasks: `task_handler` does the steps that all share, and each folder has an `executor`."""
