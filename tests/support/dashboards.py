"""Writes the Grafana dashboards of deploy/grafana from its panels.toml: python -m tests.support.dashboards"""

import re
import tomllib
from collections.abc import Mapping
from pathlib import Path

from grafana_foundation_sdk.builders import common, prometheus, stat, timeseries
from grafana_foundation_sdk.builders.dashboard import Dashboard, DatasourceVariable, QueryVariable
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.models.common import BigValueColorMode, LegendDisplayMode, TooltipDisplayMode
from grafana_foundation_sdk.models.dashboard import DataSourceRef, VariableOption, VariableRefresh

DIRECTORY = Path(__file__).parents[2] / "deploy" / "grafana"
PANELS: Mapping[str, Mapping[str, str]] = tomllib.loads((DIRECTORY / "panels.toml").read_text())
"""Queries by dashboard and title."""
WIDTH, HEIGHT = 8, 8
"""Of a panel; a dashboard is 24 wide."""
SUMMARY = "summary"
FILTERS = {"role": "convoy_agents", "owner": "convoy_owner_jobs_total"}
"""The labels by which a dashboard can be filtered, each with the metric that lists its values."""
SOURCE = DataSourceRef(type_val="prometheus", uid="${datasource}")


def written() -> Mapping[Path, str]:
    """The file of each dashboard, with its JSON."""
    return {
        DIRECTORY / "dashboards" / f"{title.split()[-1]}.json": _dashboard(title, panels)
        for title, panels in PANELS.items()
        if title != SUMMARY
    }


def _dashboard(title: str, panels: Mapping[str, str]) -> str:
    made = (
        Dashboard(f"codeconvoy: {title}")
        .uid(f"codeconvoy-{title.split()[-1]}")
        .tags(["codeconvoy"])
        .refresh("30s")
        .time("now-14d" if title == "the backlog" else "now-6h", "now")
        .with_variable(DatasourceVariable("datasource").type("prometheus"))
    )
    for label in FILTERS:
        if any(f"${label}" in query for query in panels.values()):
            made.with_variable(_filter(label))
    if title == "the fleet":
        for name, query in PANELS[SUMMARY].items():
            made.with_panel(_figure(name, query))
    for name, query in panels.items():
        made.with_panel(_panel(name, query))
    return JSONEncoder(sort_keys=True, indent=1).encode(made.build()) + "\n"


def _filter(label: str) -> QueryVariable:
    return (
        QueryVariable(label)
        .datasource(SOURCE)
        .query(f"label_values({FILTERS[label]}, {label})")
        .refresh(VariableRefresh.ON_TIME_RANGE_CHANGED)
        .multi(True)
        .include_all(True)
        .all_value(".*")  # also matches jobs without an owner
        .current(VariableOption(text="All", value="$__all"))
    )


def _figure(title: str, query: str) -> stat.Panel:
    return (
        stat.Panel()
        .title(title)
        .unit(_unit(query))
        .span(WIDTH // 2)
        .height(HEIGHT // 2)
        .color_mode(BigValueColorMode.NONE)
        .reduce_options(common.ReduceDataOptions().calcs(["lastNotNull"]))
        .datasource(SOURCE)
        .with_target(prometheus.Dataquery().expr(query).instant().ref_id("A"))
    )


def _panel(title: str, query: str) -> timeseries.Panel:
    grouped = re.search(r"by \((?:le, )?(.+?)\)", query)
    legend = ": ".join(f"{{{{{label}}}}}" for label in grouped[1].split(", ")) if grouped else title
    if "{{pool}}" in legend:  # the default pool has no name
        query = f'label_replace({query}, "pool", "(default)", "pool", "")'
    return (
        timeseries.Panel()
        .title(title)
        .unit(_unit(query))
        .min(0)
        .span(WIDTH)
        .height(HEIGHT)
        .legend(common.VizLegendOptions().show_legend(True).display_mode(LegendDisplayMode.LIST))
        .tooltip(common.VizTooltipOptions().mode(TooltipDisplayMode.MULTI))
        .datasource(SOURCE)
        .with_target(prometheus.Dataquery().expr(query).legend_format(legend).ref_id("A"))
    )


def _unit(query: str) -> str:
    """As the name of the metric says."""
    if "_usd" in query:
        return "currencyUSD"
    if "_ratio" in query:
        return "percentunit"
    if re.search(r"_seconds(_bucket)?\b", query):
        return "s"
    return "short"


if __name__ == "__main__":
    for file, text in written().items():
        file.write_text(text)
