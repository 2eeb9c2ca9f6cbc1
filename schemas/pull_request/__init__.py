"""The life of a pull request, which outlasts its jobs.

    `record`: its jobs, and what users want ─┐
                                             ├─▶ `life` ─▶ the next job, or what it waits for ─▶ every screen
    what a git worker has observed ──────────┘

`ci_verdict` judges the checks of one commit, and `polling` decides when to look again. The pull requests of
one base form a queue: `entries` derives their needs, `queue` orders them, and `merging` has the last steps.
"""
