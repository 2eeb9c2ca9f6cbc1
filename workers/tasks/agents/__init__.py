"""The tasks of roles with an agent: edits, reviews, tests and plans. Begin with `executor`."""
