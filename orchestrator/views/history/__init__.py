"""The history of a file, a line or a task."""
