"""Background loops in the git workers that look after open pull requests and advance groups of jobs."""
