"""The projection: the files of workspaces and the states of jobs, as every reader sees them."""
