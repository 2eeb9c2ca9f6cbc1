"""Reads convoy.toml, and turns a commit and the user's overrides into settings and checks."""
