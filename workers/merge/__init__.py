"""Merges files by lines and on syntax trees, and checks the results."""
