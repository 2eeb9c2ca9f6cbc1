"""The commands. None imports another: what they share is in the package above."""
