"""The views that all front ends format, in a folder for each subject. Nothing here writes to a fleet.

`lookup` finds a job or a task by its id, and `titles` names it.
"""
