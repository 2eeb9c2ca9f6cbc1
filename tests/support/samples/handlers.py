"""A router with many anonymous functions, each of which two goals have changed."""

from codeconvoy.workers.meetings.shared_functions import SourceFiles, find_shared_functions
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.three_way import MergedFile


def write_router(handlers, first="", last=""):
    def write_handler(number):
        steps = "".join(f"  const v{step} = req.x * {number + step};\n" for step in range(6))
        return f"app.get('/r{number}', (req, res) => {{\n{first}{steps}{last}  res.send(v1);\n}});\n"

    return "".join(map(write_handler, range(handlers))).encode()


def find_shared_handlers(handlers):
    login, fee = "  if (!req.user) return;\n", "  v1 -= fee;\n"
    sides = Sides(write_router(handlers), write_router(handlers, login), write_router(handlers, last=fee))
    merged = MergedFile("routes.js", write_router(handlers, login, fee), sides)
    return find_shared_functions([merged], *(SourceFiles({"routes.js": text}) for text in sides))
