"""Servers that run beside the commands and agents of a sandbox."""
