"""The gate: checks queued proposals together, and lands those that pass.

Begin with `gate`, which has the loop. `backlog` chooses proposals, and `stacking` merges them into a `stack`.
`checker` runs the check on a prefix of that stack. From the `evidence` of these runs, `search` decides what
to run next, what lands and who is blamed. `schedule` adds runs for idle runners, `spare_runs` starts them,
and `open_runs` keeps them going. Further rules are in `warm` (landing after a run with caches),
`workers.checks.regressions` (test reports), `inspection` (weakened tests) and `quotas` (campaigns).
`rejections` words the answer to an author. `joining` merges the work of tasks that must land together into
one proposal, before that proposal is queued.
"""
