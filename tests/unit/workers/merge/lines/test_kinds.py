import pytest

from codeconvoy.workers.merge.lines.kinds import has_long_word, has_word, is_header, is_import


@pytest.mark.parametrize(
    "line",
    [
        b"import os",
        b'import{a}from"b"',
        b"from shop import Cart",
        b'} from "./cart";',
        b"use std::fmt;",
        b"using System;",
        b"package shop",
        b"#include<stdio.h>",
        b'require "json"',
        b'require_relative "cart"',
        b"require_once('cart.php');",
        b"    Cart,\r\n",
        b"  type Cart,",
    ],
)
def test_imports_of_each_language_are_headers(line):
    assert is_import(line)
    assert is_header(line)


@pytest.mark.parametrize(
    "line",
    [b"# Copyright", b"// Copyright", b"/**", b" * Copyright", b'"""The cart.', b"'use strict';", b"}"],
)
def test_opening_comments_are_headers_and_no_imports(line):
    assert is_header(line)
    assert not is_import(line)


@pytest.mark.parametrize(
    "line",
    [
        b"imported = 1",
        b'package = "shop"',
        b"require(rate > 0)",
        b"use(plugin)",
        b'"rate": 5,',
        b"* a bullet",
    ],
)
def test_code_that_begins_like_a_header_is_none(line):
    assert not is_header(line)


def test_single_letters_are_work_but_show_no_move():
    lines = (b"});", b"x = y", b"x = rate")
    assert [has_word(line) for line in lines] == [False, True, True]
    assert [has_long_word(line) for line in lines] == [False, False, True]
