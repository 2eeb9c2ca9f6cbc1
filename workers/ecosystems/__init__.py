"""What codeconvoy knows about the tools of users' projects: one file for each ecosystem.

Each file fills in the structure that `ecosystem` defines, and `catalog` lists them all. `repository` finds
the projects of a repository, and `failures` has the messages by which a failed command is diagnosed.
"""
