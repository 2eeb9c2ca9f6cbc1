"""Plans the next job of a group's target, and records what users want for it."""
