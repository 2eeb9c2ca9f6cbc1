"""Runs a project's checks, tests and hooks. `executor` does the tasks of the service role `runner`."""
