"""Formats jobs, tasks and events as lines for a terminal."""
