"""The user's project: its working tree, its job defaults, and its commands in a local sandbox."""
