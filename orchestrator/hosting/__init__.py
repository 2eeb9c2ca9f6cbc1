"""Runs a fleet's processes: one component in each, or a whole fleet on this machine.

`processes` runs the components of one process. `local` supervises such processes with a broker and Redis, and
`container` runs a local fleet in podman or Docker.
"""
