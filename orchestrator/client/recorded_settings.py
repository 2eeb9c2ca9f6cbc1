"""Compares the settings that the git worker has recorded for a job with those that its client expected."""

from collections.abc import Iterator

from codeconvoy.orchestrator.actions.submit import wait_for_import
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.job_settings import CheckSettings, JobLimits, with_settings
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.options.table import option_of


async def read_recorded(fleet: Fleet, job_id: str, submitted: JobSpec) -> JobSpec | None:
    """Return a submitted job's spec with the settings that the git worker has read from convoy.toml.

    Return None if the git worker has not recorded them in time.
    """
    imported = await wait_for_import(fleet, job_id)
    if imported is None or imported.settings is None:
        return None
    return with_settings(submitted, imported.settings)


def describe_differences(expected: JobSpec, recorded: JobSpec) -> str:
    """Return a note on the settings in which the fleet's job differs from the user's own convoy.toml.

    The note is empty if they don't differ.
    """
    if differences := ", ".join(_differences(expected, recorded)):
        return f"Note: the job's convoy.toml differs from yours: {differences}"
    return ""


def _differences(expected: JobSpec, recorded: JobSpec) -> Iterator[str]:
    if _agents(recorded) != _agents(expected):
        yield f"agent {' and '.join(_agents(recorded))}"
    if (models := set(recorded.models.values())) != set(expected.models.values()):
        yield f"model {' and '.join(sorted(models))}" if models else "no model"
    if (efforts := set(recorded.efforts.values())) != set(expected.efforts.values()):
        yield f"effort {' and '.join(sorted(efforts))}" if efforts else "no effort"
    if (usd := recorded.budget.usd) != expected.budget.usd:
        yield f"budget {dollars(usd)}" if usd else "no budget"
    for name in (*CheckSettings.__struct_fields__, *JobLimits.__struct_fields__):
        if getattr(recorded, name) != getattr(expected, name):
            option = option_of(name)
            yield option.name if option else name


def _agents(spec: JobSpec) -> list[str]:
    return sorted({*(task.role for task in spec.tasks), *spec.pipeline.generate})
