"""What users do to jobs and tasks, each once for all front ends. An action prints nothing."""
