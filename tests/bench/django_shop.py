"""A small shop on Django and SQLite, and a scripted agent that adds a feature to one of its models."""

from pathlib import Path

from tests.support.samples.git_repos import repository

DJANGO = "Django==5.1.4"
MODELS = ("product", "customer", "invoice")
TESTS_PER_MODEL = 20
AGENT = r"""set -e
model=$1 work_seconds=$2 repair_seconds=$3 feature=$4
if grep -q 'No\. ' "shop/models/$model.py"; then seconds=$repair_seconds; else seconds=$work_seconds; fi
sed -i 's/"#/"No. /' "shop/models/$model.py" "tests/test_$model.py"
if [ "$feature" = migration ]; then
    field='models.TextField(default="")'
    sed -i -e '/ note = /d' -e "/ name = /a\    note = $field" "shop/models/$model.py"
    cd shop/migrations
    rm -f ./*_"$model"_note.py
    latest=$(basename "$(ls 0*.py | tail -n 1)" .py)
    cat > "$(printf %04d "$(expr "${latest%%_*}" + 1)")_${model}_note.py" <<END
from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("shop", "$latest")]
    operations = [migrations.AddField("$model", "note", $field)]
END
fi
sleep "$seconds"
"""
"""Changes a label and its assertion. Like `makemigrations`, it numbers a migration by its checkout."""
_MANAGE = """import os
import sys

if "IS_RECORDED" not in os.environ:
    kind = "recheck" if "-k" in sys.argv else "check"
    os.environ["IS_RECORDED"] = "1"
    os.execlp("sh", "sh", "{recorder}", kind + ":" + os.getcwd(), sys.executable, *sys.argv)

from django.core.management import execute_from_command_line

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
execute_from_command_line()
"""
"""Reports its own runs, so that the check remains the command that `convoy init` writes."""
_SETTINGS = """INSTALLED_APPS = ["shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.sqlite3"}}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
"""
_FIRST_MIGRATION = f"""from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel(
            model.title(), [("id", models.BigAutoField(primary_key=True)), ("name", models.TextField())]
        )
        for model in {MODELS}
    ]
"""
_MODEL = """from django.db import models


class {name}(models.Model):
    name = models.TextField()

    def __str__(self):
        return "#%d" % self.pk
"""
_TESTS = """import time

from django.test import TestCase

from shop.models import {name}


class {name}Tests(TestCase):
    def setUp(self):
        time.sleep({seconds})

    def test_label_of_{model}(self):
        self.assertEqual(str({name}.objects.create(pk=7)), "#7")
"""
_FURTHER_TEST = """
    def test_storing_{count}(self):
        {name}.objects.bulk_create({name}() for _ in range({count}))
        self.assertEqual({name}.objects.count(), {count})
"""


def create_shop(path: Path, suite_seconds: float, recorder: Path) -> Path:
    """Create the shop's repository. Its tests together sleep for `suite_seconds`. See `Timeline.script`."""
    files = {
        ".gitignore": ".venv\n__pycache__\n*.sqlite3\n",
        "requirements.txt": f"{DJANGO}\n",
        "manage.py": _MANAGE.format(recorder=recorder),
        "shop/__init__.py": "",
        "shop/settings.py": _SETTINGS,
        "shop/migrations/__init__.py": "",
        "shop/migrations/0001_initial.py": _FIRST_MIGRATION,
        "shop/models/__init__.py": "".join(f"from .{model} import {model.title()}\n" for model in MODELS),
        "tests/__init__.py": "",
    }
    seconds = suite_seconds / (len(MODELS) * TESTS_PER_MODEL)
    for model in MODELS:
        name = model.title()
        further = "".join(_FURTHER_TEST.format(name=name, count=count) for count in range(1, TESTS_PER_MODEL))
        files[f"shop/models/{model}.py"] = _MODEL.format(name=name)
        files[f"tests/test_{model}.py"] = _TESTS.format(name=name, model=model, seconds=seconds) + further
    return repository(path, {name: text.encode() for name, text in files.items()})
