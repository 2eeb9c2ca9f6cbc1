"""Derives what users are shown of jobs and tasks. Nothing here writes to a fleet."""
