"""Comments on lines and goals: the pending ones, their forms, and where a page shows each."""
