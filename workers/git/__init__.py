"""Reads git repositories at a ref, and writes commits and branches without a work tree.

Nothing here runs a hook, a filter or a program that a repository names, and nothing touches a user's work
tree, index or configuration.

`source` opens a repository, and `incoming` finds people's new commits. `writing` turns changes into commits
and moves the branch. `rebase` puts goals on another base. `remote` fetches and pushes, and `transport` runs
the `git` command. Pull requests are in `workers.forge`.
"""
