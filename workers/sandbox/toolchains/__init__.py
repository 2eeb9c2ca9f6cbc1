"""Finds the tools, tool settings and package mirrors of the worker's user, for use in sandboxes."""
