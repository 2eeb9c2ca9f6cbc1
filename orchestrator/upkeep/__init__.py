"""The upkeep of what outlives a job: pull requests and groups. The git workers run its loops."""
