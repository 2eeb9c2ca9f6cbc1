"""One task: what it did when, why it waits, and the versions of its edits."""
