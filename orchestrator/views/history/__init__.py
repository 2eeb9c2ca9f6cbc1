"""The history of a file, a line or a task.

`history` finds the versions of a file and the origin of a line, and `conversations` the model calls of a
task.
"""
