"""Helpers for asyncio: pauses between retries, the cancellation of tasks, and the event loop's clock."""
