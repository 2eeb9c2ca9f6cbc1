"""Finds the personal setup that a coding agent would load in its user's terminal.

`copies` decides what a sandbox gets, and `omissions` names the rest. Each preset declares its own files.
"""
