"""The projection of `jobs`, and its readers.

The runtime stores and indexes a job without knowing what it is for. This package adds the index entries of
groups and pull requests, each from a module of its own.
"""
