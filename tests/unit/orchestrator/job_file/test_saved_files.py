"""Job, role and settings files as people write them, and as editors and shells save them."""

import json
from base64 import b64encode
from pathlib import Path

import pytest

from codeconvoy.orchestrator.job_file.job_yaml import parse
from codeconvoy.orchestrator.job_file.loading import load
from codeconvoy.orchestrator.service.submissions import read_job
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text.decoding import decode_text
from codeconvoy.workers.project_settings.defaults import parse_defaults
from codeconvoy.workers.roles.registry import load_roles


def job(fields):
    return parse(f"repository: .\n{fields}\n".encode())


def defaults(text):
    return parse_defaults(Path("convoy.toml"), text.encode())


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le"])
def test_each_kind_of_file_is_read_in_each_encoding(tmp_path, encoding, line_end):
    def saved(text):
        return f"\ufeff{text}\n".replace("\n", line_end).encode(encoding)

    assert parse(saved("repository: .\ngoal: |-\n  Café\n  au lait")).goal == "Café\nau lait"
    assert parse(saved(json.dumps({"repository": ".", "goal": "Café"}, indent="\t"))).goal == "Café"
    assert parse_defaults(tmp_path, saved("budget = 1\ncheck = 'echo é'")).check == "echo é"
    (tmp_path / "roles.toml").write_bytes(saved("[roles.generator]\nprompt_file = 'prompt.md'"))
    (tmp_path / "prompt.md").write_bytes(saved("Café"))
    assert load_roles(tmp_path / "roles.toml")["generator"].prompt.strip() == "Café"


def test_joined_files_lose_their_byte_order_marks():
    assert decode_text("a\n".encode("utf-8-sig") * 2, "file") == "a\na\n"


@pytest.mark.parametrize(
    ("content", "reason"),
    [("a\nCafé\n".encode("cp1252"), r"not UTF-8.*line 2"), (b"ab\n" + "c\n".encode("utf-16-le"), "mixes")],
)
def test_another_encoding_is_not_guessed(content, reason):
    with pytest.raises(BadInput, match=f"^file: .*{reason}"):
        decode_text(content, "file")


def test_json_is_read_by_its_own_rules():
    spec = parse('{"repository": ".", "goals": ["a\x7f\u2028 b #1"], "budget": 1e1}'.encode())
    assert (spec.goals, spec.budget.usd) == (("a\x7f\u2028 b #1",), 10)
    with pytest.raises(BadInput, match="goal: it is given twice"):
        parse(b'{"repository": ".", "goal": "a", "goal": "b"}')


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ("goals:\n  - One\n  - Fix issue #12 in the cart", r"goals: .*from #12 on.*line 4"),
        ("goals:\n- #12 is broken", "from #12 on"),
        ("goals:\n  - Fix issue\n    #12 in the cart", "from #12 on"),
        ("goal: Fix issue\n #12 in the cart", "from #12 on"),
        ("goals:\n  - Use #fff for the cart", "from #fff on"),
        ("tasks:\n  - role: a\n    goal: Fix #SHOP-1", "from #SHOP-1 on"),
        ("groundwork: Close #ABC", "from #ABC on"),
        ("group:\n  name: a\n  rules:\n    - Mention  #12", "rules: .*from #12 on"),
        ("goals: [Add paging, with 20 orders a page]", "comma after 'Add paging'"),
        ("goals: [Allow 1,000 orders]", "comma after 'Allow 1'"),
        ("tasks: [{role: a, goal: Support Go, Rust and C}]", "comma after 'Support Go'"),
        ("goals:\n  - One\n  - Bug: search fails", r"goals: .*colon \(line 4\).*in quotes"),
        ("goals: [Bug: search fails]", "at its colon"),
        ("goal: &str should be String", "anchor, 'str'"),
    ],
)
def test_a_goal_that_yaml_cuts_short_is_refused(fields, reason):
    with pytest.raises(BadInput, match=reason):
        job(fields)


@pytest.mark.parametrize(
    "fields",
    ["goals: [Support Go, Rust and C]", "goals: [add a fee, add paging]", "goal: Count the # of fees"],
)
def test_a_goal_that_may_be_cut_short_gets_a_warning(fields, caplog):
    job(fields)
    assert "YAML ends the text at the" in caplog.text


@pytest.mark.parametrize(
    "fields",
    [
        "goals:\n  - Add paging  # as agreed\n  #2 is next\n  - Add fees, too  #later",
        "goals: ['Add paging, with 20 a page', Add fees, \"Fix #12\", Add more,]",
        "goals: [PROJ-1, proj-2]",
        "tasks: [{goal: Add paging, role: a}]",
        "goal: |\n  Fix #12\n  #13 too\ncheck: make test #slow\nfiles:\n  - a.py #12",
    ],
)
def test_a_whole_goal_gets_no_warning(fields, caplog):
    job(fields)
    assert not caplog.text


@pytest.mark.parametrize("line", ['model = "sonnet"', "budget = 5", 'prepare = "npm ci"', 'max_time = "2h"'])
def test_a_setting_below_the_table_of_checks_is_refused(line):
    with pytest.raises(BadInput, match=r"is below \[check\]"):
        defaults(f'[check]\nunit = "pytest"\n{line}')


def test_a_check_may_have_the_name_of_a_setting():
    text = '[check]\nmodel = "pytest tests/model"\nagent = "./test-agent"\ncheck = "tox"\nhooks = "lefthook"'
    assert list(defaults(text).check) == ["model", "agent", "check", "hooks"]


JOB = {"repository": "/repo", "goals": ["Add a fee"]}
TEXT = json.dumps(JOB, indent=1)


@pytest.mark.parametrize("read", [parse, lambda text: read_job(text, {})], ids=["file", "submission"])
@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"```json\n{TEXT}\n```", "line 1 has a Markdown fence"),
        (f"Here is the job:\n\n```\n{TEXT}\n```", "line 3 has a Markdown fence"),
        (f"// my job\n{TEXT}", "line 1: JSON allows no comments"),
        (TEXT.replace('"/repo",', '"/repo", // ours'), "line 2: JSON allows no comments"),
        (TEXT.replace('"goals"', '/* one */ "goals"'), "line 3: JSON allows no comments"),
        (json.dumps({"schema": {}, "payload": JOB}), "in the field 'payload'. That is Kafka Connect's"),
        (json.dumps(TEXT), r"wrapped in a string \(encoded twice\)\. Give the job itself"),
        (json.dumps({"records": [{"value": JOB}]}), "field 'value', inside a list, inside the field 'rec"),
        (json.dumps({"data": b64encode(TEXT.encode()).decode()}), "in Base64, inside the field 'data'"),
        (json.dumps({"goal": "a", "labels": {"repository": "b"}}), "repository: it is missing"),
        (json.dumps(JOB | {"old": JOB}), "old: there is no such field"),
    ],
)
def test_what_surrounds_a_job_is_named(read, text, cause):
    with pytest.raises(BadInput, match=cause):
        read(text.encode())


def test_an_error_of_encoding_names_the_job_file(tmp_path):
    (path := tmp_path / "job.yaml").write_bytes("goal: Café".encode("cp1252"))
    with pytest.raises(BadInput, match=f"^{path}: it is not UTF-8"):
        load(path)


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("check =\u00a0'make'", r"line 2 has the character U\+00A0 \(no-break space\)"),
        ("check\u00a0= 'make'", "no-break space"),
        ("check = “make”", "left double quotation mark"),
        ("check = make # é", "Invalid value"),
        ("check =", "Invalid value"),
    ],
)
def test_a_character_that_only_looks_right_in_toml_is_named(line, cause):
    with pytest.raises(BadInput, match=cause):
        defaults(f"budget = 1\n{line}")
