"""The stored results of a job's `prepare`, and the caches of its builds.

`inputs` selects the files on which a result depends, and `writes` finds the files that it consists of.
`cache` keeps results on disk, and `prepared` puts one into a sandbox. `build_caches` keeps what checks build.
"""
