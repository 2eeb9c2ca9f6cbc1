"""Runs a whole local fleet in one container, for machines that lack the sandbox."""
