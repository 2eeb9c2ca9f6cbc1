"""Runs one command of a project in a sandbox, and reads its result."""
