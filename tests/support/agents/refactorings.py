"""Seeded goals for a small project: edits, moves, renames, and runs of a generator.

A goal is a function of the files, so an agent can do it on the current files or on those that it remembers.
`is_done` is the oracle: it looks for the goal's effect, wherever the code is by then.
"""

import hashlib
import re
from dataclasses import dataclass

CLASSES = ("Cart", "Order", "Refund")
FEES = ("post", "wrap", "rush", "bulk")
ATTRIBUTES = ("prices", "region")
KINDS = ("add", "repeat", "change", "delete", "method", "move", "move", "reorder", "rename", "generate")
_METHOD = """
    def {name}(self):
        if not self.prices:
            return None
        {name}_rate = 10
        {name}_rate += surcharge(self.region)
        return len(self.prices) * {name}_rate
"""


def _write_class(name):
    methods = "".join(_METHOD.format(name=f"{name.lower()}_{fee}") for fee in FEES)
    return f'\n\nclass {name}:\n    """The fees of one {name.lower()}."""\n{methods}'


def _generate(files):
    routes = sorted(path for path in files if path.startswith("routes/"))
    rows = "".join(f'    "{path}",\n' for path in routes)
    digest = hashlib.sha256(rows.encode()).hexdigest()[:16]
    return files | {"index.py": f'TOTAL = {len(routes)}\nDIGEST = "{digest}"\nROUTES = [\n{rows}]\n'}


HEADER = "from fees import surcharge\n"
PROJECT = _generate({"shop.py": HEADER + "".join(map(_write_class, CLASSES)), "routes/home.cfg": "home\n"})


@dataclass(frozen=True)
class Goal:
    kind: str
    owner: str
    """The class that it concerns."""
    method: str
    attribute: str

    def apply(self, files):
        """Return the files that the goal writes."""
        return {path: text for path, text in self._apply(files).items() if text != files.get(path)}

    def is_done(self, files):
        code = "".join(text for path, text in files.items() if path.endswith(".py"))
        rate = f"{self.method}_rate"
        if code.count(f"def {self.method}(") != 1:
            return False
        return {
            "add": code.count(f"log({rate}, self.") == 1,
            "repeat": f"def {self.method}(self):\n        self.validate()\n" in code,
            "change": f"{rate} = 25\n" in code and f"{rate} = 10\n" not in code,
            "delete": f"{rate} +=" not in code,
            "method": code.count(f"def {self.method}_net(") == 1,
            "move": f"class {self.owner}:" not in files["shop.py"],
            "reorder": True,
            "rename": f"surcharge(self.{self.attribute})" not in code
            and f"not self.{self.attribute}:" not in code,
            "generate": self.method in files["index.py"],
        }[self.kind]

    def _apply(self, files):
        path = next(path for path, text in files.items() if f"class {self.owner}:" in text)
        text = files[path]
        block = re.search(rf"\n\nclass {self.owner}:\n(?:\n? .*\n)+", text)[0]
        if self.kind == "generate":
            return _generate(files | {f"routes/{self.method}.cfg": f"{self.method}\n"})
        if self.kind == "rename":
            return {
                name: old.replace(f".{self.attribute}", f".own_{self.attribute}")
                for name, old in files.items()
            }
        if self.kind == "move":
            link = f"from {self.method} import {self.owner}\n"
            return {path: link + text.replace(block, ""), f"{self.method}.py": HEADER + block}
        if self.kind == "reorder":
            return {path: text.replace(block, "") + block}
        rate = f"{self.method}_rate"
        prices = re.search(r"self\.\w*prices", block)[0]
        pattern, replacement = {
            "add": (rf"( +){rate} = 10\n", rf"\g<0>\1log({rate}, {prices})\n"),
            "repeat": (rf"def {self.method}\(self\):\n", r"\g<0>        self.validate()\n"),
            "change": (f"{rate} = 10", f"{rate} = 25"),
            "delete": (rf" +{rate} \+=.*\n", ""),
            "method": (
                rf"\* {rate}\n",
                rf"\g<0>\n    def {self.method}_net(self):\n        return sum({prices})\n",
            ),
        }[self.kind]
        return {path: re.sub(pattern, replacement, text)}


def draw_goals(random, count):
    """Return goals that don't contradict each other."""
    methods = random.sample([(owner, f"{owner.lower()}_{fee}") for owner in CLASSES for fee in FEES], count)
    goals = []
    for owner, method in methods:
        taken = {
            goal.kind
            for goal in goals
            if goal.kind == "reorder" or (goal.kind, goal.owner) == ("move", owner)
        }
        kind = random.choice([kind for kind in KINDS if kind not in taken])
        goals.append(Goal(kind, owner, method, random.choice(ATTRIBUTES)))
    return goals
