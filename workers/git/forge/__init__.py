"""Talks to the servers that host pull requests: GitHub, GitHub Enterprise and Gitea."""
