"""Runs a fleet's processes: one component in each, or a whole fleet on this machine."""
