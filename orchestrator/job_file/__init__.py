"""Parses and validates job files, submissions and commands.

`job_yaml` and `job_json` check only types. `loading` checks the values, with the `*_checks` modules.
"""

from codeconvoy.orchestrator.job_file.loading import (
    absolute,
    check,
    load,
    problems,
    roles_asked,
    spec_of_goals,
)

__all__ = ["absolute", "check", "load", "problems", "roles_asked", "spec_of_goals"]
