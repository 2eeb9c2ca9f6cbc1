"""Rebuilds a result from the goals that the user keeps: after new commits, a drop, or a new order.

1. First the user's new commits are merged, or `revert` takes out a dropped goal by replaying the others. If
   that is clean and passes the check, nothing else happens.
2. Otherwise the goals are carried onto the user's commit: in a new workspace or, if the result branch must
   not be rewritten, after a `reset` of the same one. `open_reset` keeps such a branch as it is until all work
   is back.
3. `plan` lists the pending changes that the workspace lacks, each with its author.
4. `change` merges one of them, as a person has resolved it if there is a `resolution`. The gate checks them
   together. Only a change that conflicts or fails goes to its author: see `schemas.job.branch.carrying`.

`revert` and `change` both merge with `workers.git.rebase`. The rules that need no IO are in `workers.result`.
"""
