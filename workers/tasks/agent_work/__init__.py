"""The tasks of roles with an agent: edits, reviews, tests and plans.

Begin with `executor`. `context_agent` runs an agent that has no checkout, on what `contexts` has read for it.
`proposals` makes a proposal of any agent's answer.
"""
