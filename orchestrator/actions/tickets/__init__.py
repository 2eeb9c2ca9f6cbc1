"""Reads labelled issues, and words the comments on them."""
