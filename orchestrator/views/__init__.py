"""The views of jobs and tasks that all front ends format. Nothing here writes to a fleet."""
