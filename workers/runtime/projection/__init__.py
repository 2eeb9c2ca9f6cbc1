"""The projection: the files of workspaces and the states of jobs, as every reader sees them.

`projector` and `job_projector` fold the logs into Redis, in the fields that `workspace_layout`, `job_layout`
and `fields` define. `protocol` declares the readers, which `workspaces`, `jobs` and `task_records` implement.
"""
