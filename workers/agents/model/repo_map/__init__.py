"""The map of a repository that models are shown."""
