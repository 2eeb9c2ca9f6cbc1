"""The job's fold: it decides from the facts on `jobs` which task comes next. Begin with `fold`."""
