"""Does a task's round with a coding agent: sets it up, judges its work, and stores its draft."""
