"""Runs a project's checks, tests and hooks, for the gate, for campaigns and for agents.

`runs` runs one command in a sandbox. `snapshot_commands` does so on a fresh copy of a snapshot, and
`whole_check` for all commands of a check. `preflight` and `hooks` build on these. `diagnosis` explains a
failure, and `blame` decides whether a change has caused it. `missing_tools` tries another worker first.
"""
