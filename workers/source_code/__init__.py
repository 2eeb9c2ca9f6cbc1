"""The text of source files: encodings, lines, syntax trees, definitions.

`text` splits a file into lines, in the encoding that `charset` detects. `definitions` finds the Python names
that an edit drops, with `python_tree` and `python_names`. `tokens` estimates the size of a text for a model.
"""
