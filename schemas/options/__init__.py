"""The options of a job, each declared once.

Start with `table.py`. The flags, the client's keywords, and the rules for retries and groups follow from it.
"""
