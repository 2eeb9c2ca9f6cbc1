"""The name of a build depends on its source, and on nothing else."""

from codeconvoy import workers
from codeconvoy.orchestrator.fleet.build import build_name


def test_only_another_source_makes_another_build(tmp_path, monkeypatch):
    def name_of(folder, files):
        (tmp_path / folder).mkdir()
        for name, content in files.items():
            (tmp_path / folder / name).write_text(content)
        monkeypatch.setattr(workers, "__path__", [str(tmp_path / folder)])
        return build_name.__wrapped__()

    wheel = name_of("wheel", {"a.py": "one"})
    assert name_of("clone", {"a.py": "one", "a.pyc": "", ".#a.py": ""}) == wheel
    assert name_of("next", {"a.py": "two"}) != wheel
