"""Looks after open pull requests, by the decisions of `schemas.pull_request.life`, and ends them."""
