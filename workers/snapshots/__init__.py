"""The files and the history of a snapshot, and how they are written to a directory.

`snapshots` reads the files, and `repositories` gathers history, tags and submodules. `git_directory` makes a
git repository of a checkout. `update` plans the way from one snapshot to a newer one.
"""
