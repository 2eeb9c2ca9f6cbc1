"""What an agent reads of the edits that could not follow moved code."""

from codeconvoy.workers.coding.wording.messages import MAX_CONFLICT_CHARS
from codeconvoy.workers.coding.wording.stranded_edits import stranded_message
from codeconvoy.workers.merge.moved_code.stranded import StrandedEdit

IMPORT = StrandedEdit("shop.go", True, ' \t"fmt"\n+\t"strings"\n )\n', "names.go", 4)
LIMIT = StrandedEdit("stock.py", False, " \n-MOST_ITEMS = 100\n+MOST_ITEMS = 500\n", "stock/limits.py", 3)


def test_each_edit_is_quoted_with_its_place(message):
    message("sent_back/stranded_edits", stranded_message([IMPORT, LIMIT]))
    assert stranded_message(()) == ""


def test_edits_without_room_are_only_named():
    large = IMPORT._replace(diff="+" + "x" * (MAX_CONFLICT_CHARS // 2))
    text = stranded_message([large, large._replace(line=9), LIMIT])
    assert text.count(large.diff) == 1
    assert "+MOST_ITEMS" in text
    assert text.endswith("are between markers at names.go:9.")
