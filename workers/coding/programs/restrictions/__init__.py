"""Passes on the settings that restrict Claude Code or Codex, to a sandbox or a worktree of `convoy open`.

The settings are read from the user's files, from the project's commit and from the working tree, and merged
as the program would merge them. They arrive as arguments, since no file of a checkout overrides those.
`personal/lost_guards.py` refuses a job if a restriction can't arrive.
"""
