"""Polls open pull requests, and updates, fixes or merges them as `schemas.pull_request.life` decides."""
