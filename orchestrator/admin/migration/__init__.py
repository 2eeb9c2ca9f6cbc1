"""Converts a fleet's topics from format 0, the record format of commit f9bd88a, to the present format.

Only `convoy migrate` imports this package.

`old_records` decodes the old topics. `old_files`, `old_jobs` and `workspaces` convert their contents,
`record_plan` orders the new records, and `migrate` writes them.
"""
