"""The operator's tools, behind commands such as `convoy doctor`, `audit`, `prune` and `migrate`.

`operations` diagnoses and repairs a fleet, `audit` checks its state against the logs, `pruning` deletes
finished work, and `migration` converts logs of an old format.
"""
