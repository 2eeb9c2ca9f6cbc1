"""Coding agents: programs such as Claude Code and Codex that work in a checkout of their own."""
