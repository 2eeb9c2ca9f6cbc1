"""Judges the result of a merge: its syntax, doubled or missing names, and the lines that it has lost."""
