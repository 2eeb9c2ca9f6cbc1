"""Merges files by lines and on syntax trees, and checks the results.

`three_way` merges whole trees, and `standalone` one file. `structural` resolves conflicts that git leaves,
`moved_code` carries edits to where their code has moved, and `validate` looks for flaws in the result.
`losses` and `concurrent` find work that an agent has dropped.
"""
