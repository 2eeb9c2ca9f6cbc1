"""Runs one command with limits, in a sandbox or without one, as a process of its own: see `main`.

`opener` creates a sandbox's namespaces, and `layer` mounts overlays in them. `main` reads a `launch_plan`,
and watches the `child` that becomes the command.
"""
