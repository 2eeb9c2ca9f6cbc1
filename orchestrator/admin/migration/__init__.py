"""Carries the data of format 0 (commit f9bd88a) over to today's logs. Only `convoy migrate` imports this.

`old_records` decodes the old topics. `old_files`, `old_jobs` and `workspaces` convert their contents,
`record_plan` orders the new records, and `migrate` writes them.
"""
