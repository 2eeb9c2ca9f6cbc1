"""Changes a result branch outside of any job: publishes it, or takes work back."""
