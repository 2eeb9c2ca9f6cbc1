"""Continues earlier work in a new job: a retry, a follow-up or an update."""
