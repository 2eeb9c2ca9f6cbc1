"""A group of jobs: its record, what the fleet does next for each target, and the command that it follows."""
