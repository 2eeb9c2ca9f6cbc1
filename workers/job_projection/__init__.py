"""Reads jobs from the projection, their copy in Redis, and indexes them by group and by pull request.

`runtime` stores and indexes a job without knowing what it is for. This package adds the index entries of
groups (`group_index`) and pull requests (`pull_index`). `protocol` declares the reader, `stored_jobs`
implements it, and `job_search` has the usual queries.
"""
