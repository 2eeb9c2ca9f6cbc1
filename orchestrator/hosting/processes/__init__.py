"""The processes of a fleet: their components, health and metrics.

`host` runs the `components` of one process. `status_server` serves their health and metrics, which `probe`
reads. `stop_signals` and `drain` end the process.
"""
