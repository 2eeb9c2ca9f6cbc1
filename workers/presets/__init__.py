"""What codeconvoy knows about each coding agent: how it is run, and which files are its own.

`presets.toml` declares the agents, and `presets` and `event_paths` define its keys.
"""
