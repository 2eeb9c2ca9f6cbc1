"""Parses and validates job files, submissions and commands."""

from codeconvoy.orchestrator.job_file.loading import (
    absolute,
    check,
    load,
    problems,
    roles_asked,
    spec_of_goals,
)

__all__ = ["absolute", "check", "load", "problems", "roles_asked", "spec_of_goals"]
