"""Actions on one target, a repository or folder, of a group: plan its next job, drop it, or retry it."""
