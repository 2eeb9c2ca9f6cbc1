"""The table of a group, and the names and states of its targets."""
