"""Follows files, folders and lines through the changes that have landed."""
