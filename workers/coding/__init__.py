"""Coding agents: programs such as Claude Code and Codex that work in a checkout of their own.

`rounds` does a task's round, which consists of `turns`. `programs` configures each agent's program, and
`wording` has the messages to it.
"""
