"""What real tools have printed on small projects. Each recording names its tool's version."""

import json
from pathlib import Path

from codeconvoy.workers.campaigns.listed_problems import FinderRun, ProblemList, read_listing

OUTPUTS = json.loads((Path(__file__).parents[2] / "data" / "finder_outputs.json").read_text(encoding="utf-8"))
PACKAGES = {"packages/cart": "@shop/basket", "packages/tax": "tax"}


def read_recorded(name: str, more_files: tuple[str, ...] = (), **changes: object) -> ProblemList:
    fields = {key: OUTPUTS[name][key] for key in ("command", "status", "stdout", "stderr")} | changes
    run = FinderRun(**fields, root="/repo", packages=PACKAGES)
    return read_listing(run, {*OUTPUTS[name]["files"], *more_files})
