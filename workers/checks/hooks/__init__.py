"""Runs a project's pre-commit hook on the edits of agents, in a sandbox."""
