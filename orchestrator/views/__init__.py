"""The views of jobs and tasks that all front ends format. Nothing here writes to a fleet.

`lookup` finds a job or a task by its id. `job_view`, `task_view` and `goals` describe one job, and `inbox`
combines the jobs of a branch. `history` looks up past changes and conversations.
"""
