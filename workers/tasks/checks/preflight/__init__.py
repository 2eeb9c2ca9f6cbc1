"""Tries a job's `prepare` and check before any agent starts, and explains why they fail."""
