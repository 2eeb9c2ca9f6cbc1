"""The user's actions on jobs and tasks, shared by all front ends. An action prints nothing."""
