"""Runs a project's pre-commit hook on the edits of agents, in a sandbox.

`managers` has the commands of each hook manager, `runner` runs them, and `stand_ins` finds missing programs.
"""
