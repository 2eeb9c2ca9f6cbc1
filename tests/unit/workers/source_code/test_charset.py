"""Files keep their encoding: it is found, and what it can't hold is refused with the character."""

import pytest

from codeconvoy.workers.agents.model.edit_format import EditFlaw, propose
from codeconvoy.workers.source_code.charset import as_utf_8, charset_of, is_binary

JA = "; 設定ファイル\r\nport=80\r\n名前=日本語ソ表能\r\n"
FILES = {
    "Shift-JIS": (JA, "cp932", "; 追加 25°C"),
    "a short comment in Shift-JIS": ("# テスト\nport=80\n", "cp932", "# 追加"),
    "EUC-JP": (JA, "euc_jp", "; 追加"),
    "ISO-2022-JP": (JA, "iso2022_jp", "; 追加"),
    "GB18030": ("// 设置文件：服务器端口\nport=80\n", "gb18030", "// 增加"),
    "Big5": ("// 設定檔：伺服器的連接埠\nport=80\n", "big5", "// 增加"),
    "EUC-KR": ("# 서버 설정 파일입니다\nport=80\n", "cp949", "# 추가"),
    "KOI8-R": ("; настройки сервера и порта\nport=80\n", "koi8_r", "; новый"),
    "Windows-1251": ("; настройки сервера и порта\nport=80\n", "cp1251", "; новый"),
    "CP866": ("; настройки сервера и порта\nport=80\n", "cp866", "; новый"),
    "Windows-1250": ("; zażółć gęślą jaźń, wartość domyślna\nport=80\n", "cp1250", "; łódź"),
    "ISO-8859-2": ("; zażółć gęślą jaźń, wartość domyślna\nport=80\n", "iso8859_2", "; łódź"),
    "Windows-1252": ("// Preis in € – „netto“\nport=80\n", "cp1252", "// 3 €"),
    "a lone sign": ("// © 2020\nport=80\n", "cp1252", "// é"),
    "CP437": ("; Größe für Käse, schöne Grüße, Übung\nport=80\n", "cp437", "; süß"),
    "ISO-8859-15, declared": ("# coding: iso-8859-15\n# 5 €\nport=80\n", "iso8859_15", "# 6 €"),
    "Latin-1, declared, ASCII as yet": ("# -*- coding: latin-1 -*-\nport=80\n", "latin_1", "# é"),
    "declared on the second line": ("#!/usr/bin/python\n# coding=cp1251\nport=80\n", "cp1251", "# да"),
    "XML": ('<?xml version="1.0" encoding="windows-1252"?>\nport=80\n', "cp1252", "<a>€</a>"),
    "HTML": ('<html>\n<meta charset="shift_jis">\nport=80\n', "cp932", "<p>追加</p>"),
    "CSS": ('@charset "iso-8859-2";\nport=80\n', "iso8859_2", "/* ł */"),
    "a modeline": ("// vim: set ts=4 fenc=euc-jp :\nport=80\n", "euc_jp", "// 追加"),
    "TeX": ("\\documentclass{article}\n\\usepackage[latin1]{inputenc}\nport=80\n", "latin_1", "é"),
    "UTF-8": ("# é – 日本\nport=80\n", "utf_8", "# ü😀"),
    "UTF-8 with a mark": ("# é\r\nport=80\r\n", "utf_8_sig", "# ü"),
    "UTF-16": ("# é\r\nport=80\r\n日本", "utf_16", "# ü😀"),
    "ASCII": ("port=80\n", "ascii", "# ü"),
}


@pytest.mark.parametrize(("text", "codec", "new"), FILES.values(), ids=FILES)
def test_an_edit_changes_its_line_only_in_the_encoding_of_the_file(text: str, codec: str, new: str) -> None:
    base = text.encode(codec)
    assert charset_of(base).decode(base) == text
    reply = f"a\n<<<<<<< SEARCH\nport=80\n=======\nport=81\n{new}\n>>>>>>> REPLACE\n"
    end = "\r\n" if "\r\n" in text else "\n"
    wanted = text.replace(f"port=80{end}", f"port=81{end}{new}{end}")
    proposal = propose(reply, {"a": base})
    assert not proposal.flaws, proposal.flaws
    assert proposal.files[0].content == wanted.encode("utf-8" if codec == "ascii" else codec)


@pytest.mark.parametrize(
    ("text", "codec", "new", "reason"),
    [
        (JA, "cp932", "€", "'€' (U+20AC) can't be written in Shift-JIS, the encoding of a"),
        (JA, "euc_jp", "é😀", "'😀' (U+1F600) can't be written in EUC-JP"),
        (FILES["KOI8-R"][0], "koi8_r", "ü", "'ü' (U+00FC) can't be written in KOI8-R"),
        (FILES["Windows-1252"][0], "cp1252", "ok ł", "'ł' (U+0142) can't be written in Windows-1252"),
        ("# coding: latin-1\nport=80\n", "latin-1", "→", "'→' (U+2192) can't be written in ISO-8859-1"),
        ("# é\nport=80\n", "utf-8", "\ud800", "'\\ud800' (U+D800) can't be written in UTF-8"),
    ],
)
def test_what_an_encoding_can_not_hold_is_refused_with_the_character(
    text: str, codec: str, new: str, reason: str
) -> None:
    reply = f"a\n<<<<<<< SEARCH\nport=80\n=======\nport=80 {new}\n>>>>>>> REPLACE\n"
    (flaw,) = propose(reply, {"a": text.encode(codec)}).flaws
    assert flaw.problem is EditFlaw.ENCODING
    assert reason in flaw.text


STRAY = "# Grüße – né\n".encode() + b"x = '\x93a\x94'\ny = 1\n"


@pytest.mark.parametrize(
    ("search", "replacement", "wanted"),
    [
        ("y = 1\n", "y = 'ü'\n", STRAY.replace(b"1", "'ü'".encode())),
        ("x = '\ufffd93a\ufffd94'\n", "x = '\ufffd93b\ufffd94'\n", STRAY.replace(b"a\x94", b"b\x94")),
        ("x = '\ufffd93a\ufffd94'\n", "x = '“a”'\n", STRAY.replace(b"\x93a\x94", "“a”".encode())),
    ],
)
def test_a_stray_byte_stays_that_byte(search: str, replacement: str, wanted: bytes) -> None:
    reply = f"a\n<<<<<<< SEARCH\n{search}=======\n{replacement}>>>>>>> REPLACE\n"
    assert propose(reply, {"a": STRAY}).files[0].content == wanted


def test_a_stray_byte_is_not_lost_by_a_copy_without_its_digits() -> None:
    reply = "a\n<<<<<<< WHOLE\n# ü\nx = '\ufffda\ufffd'\n>>>>>>> WHOLE\n"
    (flaw,) = propose(reply, {"a": STRAY}).flaws
    assert flaw.problem is EditFlaw.ENCODING


def test_a_mark_that_the_file_holds_is_not_taken_for_a_stray_byte() -> None:
    content = "é – \ufffd93 ü\n".encode() + b"\x93\n"
    charset = charset_of(content)
    assert charset.mark not in ("", "\ufffd")
    assert charset.encode(charset.decode(content)) == content


def test_who_changes_the_declaration_changes_the_encoding() -> None:
    base = "# coding: latin-1\nx = 'é'\n".encode("latin-1")
    reply = "a.py\n<<<<<<< SEARCH\n# coding: latin-1\n=======\n{}>>>>>>> REPLACE\n"
    for line in ("# coding: utf-8\n", ""):
        assert propose(reply.format(line), {"a.py": base}).files[0].content == f"{line}x = 'é'\n".encode()
    new = "a.py\n<<<<<<< WHOLE\n# coding: cp1251\n# да\n>>>>>>> WHOLE\n"
    assert propose(new, {"a.py": None}).files[0].content == "# coding: cp1251\n# да\n".encode("cp1251")


def test_one_of_two_ways_to_write_a_character_stays() -> None:
    base = b"\x87\x90 \x93\xfa\x96{\x8c\xea\x82\xcc\x83t\x83@\x83C\x83\x8b\nx\ny\n"  # 0x81E0 is the usual one
    reply = "a\n<<<<<<< WHOLE\nnew\n{}z\n>>>>>>> WHOLE\n"
    line = charset_of(base).decode(base).partition("\n")[0]
    assert line.startswith("≒")
    assert propose(reply.format(f"{line}\n"), {"a": base}).files[0].content == b"new\n" + base[:-4] + b"z\n"


def test_a_declaration_that_is_wrong_or_none_is_passed_over() -> None:
    for head in ("# coding: utf-8\n", "# coding: nonsense\n", "# coding: rot13\n", "# encoding: utf-16\n"):
        content = head.encode() + "# é ü ö\n".encode("cp1252")
        assert charset_of(content).decode(content) == f"{head}# é ü ö\n"


def test_for_other_tools_text_is_utf_8() -> None:
    assert as_utf_8(JA.encode("cp932")) == JA.encode() == as_utf_8(JA.encode())


def test_wide_text_is_not_binary() -> None:
    assert not is_binary("é\n".encode("utf-16"), 8000)
    assert not is_binary("é\n".encode("utf-32"), 8000)
    assert is_binary(b"\x7fELF\0\0", 8000)
    assert is_binary(b"\xff\xfea\0\0", 8000)
    assert not is_binary(b"a\0", 1)
