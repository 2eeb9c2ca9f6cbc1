"""Generates the reference of the commands, their JSON output and the Python client: `make reference`."""
