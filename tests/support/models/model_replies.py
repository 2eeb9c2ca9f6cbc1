"""Replies of models, good and bad ones."""

from codeconvoy.workers.agents.contract import FileEdit

GOOD = "SUMMARY: two\na.py\n<<<<<<< SEARCH\n    return 1\n=======\n    return 2\n>>>>>>> REPLACE\n"
BAD = GOOD.replace("return 1", "return 7")
OUTSIDE = GOOD.replace("a.py", "b.py")
WANTED = (FileEdit("a.py", b"def one():\n    return 2\n"),)
MERGED = b"import os\nimport re\n\n\ndef one():\n    return int(1 + 0)\n\n\ndef two():\n    return 2\n"
FILLED = "SUMMARY: both\n<<<<<<< REGION 1\n    return int(1 + 0)\n>>>>>>> REGION 1\n"
