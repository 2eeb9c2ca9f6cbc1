"""Runs one command with limits, in a sandbox or without one, as a process of its own: see `main`."""
