"""The board: a live view of a fleet in the browser. It calls the operations of the command line."""
