"""A job's rules for getting changes onto its branch.

`gate` asks for the check of each queued proposal, and `publication` has the job's last check and publishes
what has passed. `carrying` moves kept changes onto a newer commit. `weakening` handles changes that weaken
tests, and `reverts` finds those that were taken back.
"""
