"""Finds out whether an agent's edits keep, adapt or undo the changes that landed while the agent worked.

A resumed conversation remembers older files than its checkout has, as in a follow-up or a retry. git sees no
conflict if the agent then writes a file from memory.

An agent *knows* a change if it was asked about it, was sent back with it, or got it with `convoy-sync`.
Having read the file does not count, since a search reads files that the model never sees.

Suppose that a change adds `fee += self.tax` to a method in shop.py. `fate.trace_changes` reports:

    if the agent                                    the change is    see
    edits another method                            kept
    moves the class to cart.py, with that line      adapted          `places`
    renames `tax` everywhere, also in that line     adapted          `edits.renames`
    writes `fee += self.tax + self.tip` instead     doubtful         `evidence`
    moves or rewrites the class without that line   gone             `remains`

That also holds if a third agent has moved the class meanwhile: see `authorship`.

1. If the agent knows the change, its edits land as written. The summary lists a gone change as `altered`.
2. Otherwise it is asked about a doubtful or gone change, with its files as it has left them. From then on it
   knows the change. Nothing is merged back, since only the agent knows whether it meant to remove that work.

`convoy audit` reports a change that is gone, although the agent did not know it.
"""
