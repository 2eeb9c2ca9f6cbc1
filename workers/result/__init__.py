"""The result of a branch: the work of its jobs that the user has not applied yet."""
