"""The files and the history of a snapshot, and how they are written to a directory."""
