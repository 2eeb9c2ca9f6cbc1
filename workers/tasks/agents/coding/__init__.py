"""Coding agents: `agent` has a method for each kind of work, and `runs` sets up the sandbox."""
