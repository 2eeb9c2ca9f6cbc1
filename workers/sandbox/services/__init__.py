"""Servers that run beside the commands and agents of a sandbox.

`ready_made` validates a job's services and has their presets. `running` starts and watches them.
"""
