"""The live view of a running job. It loads prompt_toolkit, so it is imported only when it is shown."""
