"""What users can do to a job after they have submitted it.

`task_commands` answers each command, and passes it to `stopping`, `resuming`, `added_goals` or
`conversations`. A message to a job that has ended becomes a `follow_up`.
"""
