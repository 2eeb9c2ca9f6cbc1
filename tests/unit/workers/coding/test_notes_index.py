from codeconvoy.workers.coding.programs.personal.notes_index import limit_index


def test_an_index_that_becomes_a_rule_has_the_limits_of_claude_code():
    assert limit_index(b"- a\n" * 300) == b"- a\n" * 200
    assert len(limit_index(b"a" * 30_000)) == 25_000
