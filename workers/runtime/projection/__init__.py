"""The projection: a copy in Redis of the states of all workspaces and jobs, which every process can read.

The consumers `projector` and `job_projector`, in `workers/consumers`, fold Kafka's topics into the fields
that `workspace_layout`, `job_layout` and `fields` define. `protocol` declares the readers, which `workspaces`
and `task_records` implement. The reader of jobs is in `workers/job_projection`.
"""
