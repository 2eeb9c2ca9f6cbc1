"""Where the tasks without a path go, from their submission to their queue."""

import json
from collections import Counter
from dataclasses import dataclass, field

import msgspec
import pytest

from codeconvoy.orchestrator.jobs.orchestrator import Orchestrator
from codeconvoy.orchestrator.jobs.spread import TURNS_HEADER
from codeconvoy.orchestrator.jobs.submissions import Submissions
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import DeadlinePassed, JobFact, TaskDispatched
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.bus.protocol import Outgoing, Record
from codeconvoy.workers.roles.registry import load_roles
