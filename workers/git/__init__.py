"""Git in and out: reads repositories at a ref, plans and writes branches by plumbing.

Nothing here runs a hook, a filter or a program that a repository names, and nothing touches a
user's work tree, index or configuration.

`source` opens a repository, `incoming` finds people's new commits, `commits` writes changes as commits, and
`publish` moves the branch. `comparison` compares a result with the user's branch. `forge` handles pull
requests.
"""
