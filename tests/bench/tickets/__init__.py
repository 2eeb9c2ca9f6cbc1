"""The benchmark of the merge queue: labelled issues reach main on a real Gitea."""
