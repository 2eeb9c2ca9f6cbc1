"""Directories that hold a snapshot of a workspace, and what programs have made of them.

`checkouts` makes a `checkout`. `collecting` finds a program's edits in it, and `side_work` those in its
stashes, branches, worktrees and clones. `moving` brings a checkout to a newer snapshot, with its edits.
"""
