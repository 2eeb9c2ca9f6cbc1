"""The map of a repository that models are shown.

`mapper` reads the files, `outline` finds their definitions, `ranking` orders these by relevance to a task,
and `repo_map` renders as many as fit.
"""
