"""The files with the whole output of failed checks."""

from pathlib import Path

from codeconvoy.orchestrator.actions.project.saved_output import (
    KEPT_FILES,
    naming_output,
    save_output,
    without_output_name,
)


def test_only_the_latest_outputs_are_kept_and_none_has_a_key(tmp_path, monkeypatch):
    monkeypatch.setenv("ANTHROPIC_API_KEY", "made-up-key-12345")
    paths = [save_output(tmp_path, f"\x1b[31mrun {n} made-up-key-12345") for n in range(KEPT_FILES + 1)]
    latest = Path(paths[-1])
    assert latest.read_text().startswith(f"run {KEPT_FILES} ")
    assert "made-up" not in latest.read_text()
    assert len(list(latest.parent.iterdir())) == KEPT_FILES
    assert without_output_name(naming_output("it fails", paths[-1])) == "it fails"


def test_a_file_that_cannot_be_written_is_not_named(tmp_path):
    (tmp_path / "cache").touch()
    assert naming_output("it fails", save_output(tmp_path / "cache", "output")) == "it fails"
