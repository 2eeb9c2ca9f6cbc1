"""Tries a job's `prepare` and check before anything lands.

`preflight` runs them. If they fail, `ignored_files` names files of the user's clone that they may need.
`split_trial` tries a slow check in shards, for `convoy init`.
"""
