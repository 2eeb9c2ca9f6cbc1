"""The machine on which a process runs: its operating system, programs, disks and connections.

`run_program` runs every short-lived program. `relocation` moves a task to another worker if this machine may
have caused the task's failure.
"""
