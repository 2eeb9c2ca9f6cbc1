"""The live view of a running job. It loads prompt_toolkit, so it is imported only when it is shown.

`view` and `review` hold the state of the two screens. `keys` binds their keys, and `terminal` shows them.
"""
