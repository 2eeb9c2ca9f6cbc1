"""Brings a result into the user's branch.

`selection` chooses the goals, `plan` computes the merge, and `diff` shows it. `apply` makes it if
`merge_check` passes, and `record_applied` writes that to the log.
"""
