"""Checks a fleet's state against the log of proposals."""
