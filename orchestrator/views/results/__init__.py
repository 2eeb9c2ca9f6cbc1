"""The result of a branch or a job: its goals, its commit, and how much of it the user has."""
