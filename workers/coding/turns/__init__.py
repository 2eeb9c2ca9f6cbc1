"""Runs an agent in its sandbox and watches it, one turn at a time."""
