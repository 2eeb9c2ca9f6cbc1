"""Talks to the servers that host pull requests: GitHub, GitLab and Gitea."""
