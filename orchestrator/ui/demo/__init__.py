"""`make demo-large`: `repository` makes a git repository, and `demo` runs a whole fleet on it."""
