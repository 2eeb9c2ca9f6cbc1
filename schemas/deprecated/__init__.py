"""Keeps the names of earlier versions working: modules, job fields, options and metrics.

`modules` redirects old imports, and `job_fields`, `fleet_fields`, `state_fields` and `metrics` translate old
names. `packed_checks` and `unmerged_paths` read old records. `notices` has the warnings for users.
"""
