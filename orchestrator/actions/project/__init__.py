"""The user's project: its working tree, its job defaults, and its commands in a local sandbox.

`detection` proposes the settings for convoy.toml, and `job_of_goals` makes a job of them. `merging`
and `worktrees` bring results back to the user. `local_commands` runs commands without a fleet.
"""
