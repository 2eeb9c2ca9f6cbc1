"""Finds out what an agent's edits have made of the changes that landed while it worked.

Those changes are copied into its checkout, so git sees no conflict if the agent then writes a file from
memory. A read is no proof that it knows them: a search reads files that its model never sees. Its text is.

Suppose that a change adds `fee += self.tax` to a method in shop.py. `fate.trace_changes` reports:

    if the agent                                    the change is    see
    edits another method                            kept
    moves the class to cart.py, with that line      moved            `places`
    renames `tax` everywhere, also in that line     adapted          `renames`, `evidence`
    moves or copies the class without that line     gone             `places`, `words`

That also holds if a third agent has moved the class meanwhile: see `authorship`.

Only work that is gone has consequences:

- If the agent had a notice of the change, or has evidently edited its lines, the edits land. The job's
  summary lists the work as `altered`.
- Otherwise `restoration` merges the work back. If that fails, the agent gets a notice and another turn.
  The audit reports a landed change that would need either.
"""
