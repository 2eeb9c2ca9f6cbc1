"""A whole fleet on one machine, with its broker and Redis."""
