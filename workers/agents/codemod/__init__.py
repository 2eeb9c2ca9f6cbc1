"""Rule-based agents, which use ruff and libcst and need no model.

Begin with `agents`. They edit with `ruff_rules` or `tidy_rules`, vote with `review`, and write tests with
`characterise`.
"""
