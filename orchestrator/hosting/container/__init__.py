"""Runs a whole local fleet in one container, for machines that lack the sandbox.

`launcher` is the entry point. It finds the `engine`, builds the `image` and mounts the `user_files`. `keeper`
is the container's main process.
"""
