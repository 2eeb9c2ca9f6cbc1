"""The agent, the model and the effort of a goal, and `choose_agent`, which decides them for its next job.

1. A value that the user gives to `convoy retry` or `convoy tell` applies from then on.
2. A value that has come from convoy.toml changes if that file changes.
3. Every other value stays. But if the agent changes, the model is not kept: the new agent would not know it.
"""

from collections.abc import Mapping, Sequence

import msgspec

EFFORTS = ("low", "medium", "high", "xhigh", "max")
"""The levels that Claude Code and Codex share. Neither program refuses a misspelled one."""
PARTS = ("agent", "model", "effort")


class AgentChoice(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Who works on a goal. An empty model or effort is left to the agent's own settings."""

    agent: str
    model: str = ""
    effort: str = ""
    from_file: tuple[str, ...] = ()
    """The names of the fields whose values have come from convoy.toml."""

    def __str__(self) -> str:
        return ", ".join(filter(None, (self.agent, self.model, self.effort and f"{self.effort} effort")))

    def over(
        self, models: Mapping[str, str], efforts: Mapping[str, str]
    ) -> tuple[dict[str, str], dict[str, str]]:
        """Return copies of `models` and `efforts`, in which this choice's agent has its model and effort."""

        def replaced(values: Mapping[str, str], own: str) -> dict[str, str]:
            return {role: value for role, value in {**values, self.agent: own}.items() if value}

        return replaced(models, self.model), replaced(efforts, self.effort)


class AgentWish(msgspec.Struct, frozen=True, kw_only=True):
    """The agents, the model and the effort that a command or convoy.toml names. None: it is not named."""

    agents: Sequence[str] = ()
    model: str | None = None
    effort: str | None = None


def choose_agent(
    current: AgentChoice, given: AgentWish, file: AgentWish | None, position: int = 0
) -> AgentChoice:
    """Return the agent, the model and the effort with which a goal continues.

    The user's options in `given` come first. Next comes convoy.toml in `file`, for the values that came from
    that file. Otherwise `current` stays. If several agents are named, the goal's `position` selects one.
    """
    follows = current.from_file if file else ()
    file = file or AgentWish()
    agents = given.agents
    if not agents and "agent" in follows and current.agent not in file.agents:
        agents = file.agents
    agent = agents[position % len(agents)] if agents else current.agent

    model = current.model
    if given.model is not None:
        model = given.model
    elif agent != current.agent or "model" in follows:
        model = (file.model or "") if agent in file.agents else ""

    effort = current.effort
    if given.effort is not None:
        effort = given.effort
    elif "effort" in follows:
        effort = file.effort or ""

    values = {"agent": given.agents or None, "model": given.model, "effort": given.effort}
    from_file = tuple(name for name in current.from_file if values.get(name) is None)
    return AgentChoice(agent=agent, model=model, effort=effort, from_file=from_file)
