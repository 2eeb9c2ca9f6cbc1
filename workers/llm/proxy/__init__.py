"""Forwards the model requests of coding agents, with the safeguards around every model call.

`model_proxy` serves a socket for each task, and `endpoints` parses the requests. `agent_calls` turns them
into calls, `upstream` sends these to the server, and `receiver` streams the responses back to the agent.
"""
