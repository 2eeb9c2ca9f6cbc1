"""Many goals that all edit the same places."""
