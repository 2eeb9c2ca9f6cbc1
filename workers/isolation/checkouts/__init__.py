"""Directories that hold a snapshot of a workspace, and what programs have made of them."""
