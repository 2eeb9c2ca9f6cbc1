"""The board: a live view of a fleet in the browser. It has the views and actions of the command line."""
