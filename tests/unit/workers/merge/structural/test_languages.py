"""The rules and static checks in C#, Ruby, PHP, Kotlin, Swift, C and C++, with the traps of each."""
# ruff: noqa: E501 - an example is one string

import pytest

from codeconvoy.workers.merge.languages import detect_language
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.structural.files import merge_structure
from codeconvoy.workers.merge.structural.items import Unmergeable
from codeconvoy.workers.merge.validation.validate import objections
from tests.support.samples.merge_examples import examples, versions

# fmt: off
MERGED = [
    ("imports", "A.cs", "\ufeffusing A;\r\n«¦using C;\r\n¦using B;\r\n¦using B;\r\nusing C;\r\n»\r\nclass X {}\r\n"),
    ("definitions", "A.cs", "namespace N;\n\npartial class A {\n  int x;\n«¦  [Fact]\n  void B() {}\n¦  [Fact]\n  void C() {}\n»}\n"),
    ("declarations", "A.cs", "class A {\n  int x;\n«¦  void F(int a) {}\n¦  void F(string a) {}\n»}\n"),
    ("fields", "A.cs", "class A {\n  #region State\n  int x;\n«¦  int B { get; set; }\n¦  int c = 2;\n»  #endregion\n}\n"),
    ("parameters", "A.cs", "struct A {\n  int x;\n«¦  int b;\n¦  int c;\n»}\n"),
    ("parameters", "A.cs", "enum E {\n  A«¦,\n  B¦,\n  C»\n}\n"),
    ("parameters", "A.cs", "class A {\n  void F(int a«¦, int b = 1¦, int c = 1») {}\n}\n"),
    ("options", "A.cs", 'var a = new D {\n«¦  ["b"] = 2,\n¦  ["c"] = 3,\n»};\n'),
    ("definitions", "A.cs", "class A {\n#if X\n  int a;\n#else\n  long a;\n#endif\n«¦  void B() {}\n¦  void C() {}\n»}\n"),
    ("options", "A.cs", "var a = new A { X = 1«¦, B = 2¦, C = 3» };\n"),
    ("statements", "A.cs", "app.Start();\n«¦app.Add<B>();\n¦app.Add<C>();\n»"),
    ("elements", "A.cs", "switch (a) {\n  case 1: break;\n«¦  case 2: B(); break;\n¦  case 3: C(); break;\n»}\n"),
    ("definitions", "a.rb", "class A\n  def a; end\n«¦\n  def b\n    1\n  end\n¦\n  def self.c\n    2\n  end\n»\n  private\n\n  def z; end\nend\n"),
    ("definitions", "a.rb", "class A\n«¦  def b\n  end\n¦  def c\n  end\n»end\n"),
    ("definitions", "a.rb", "describe A do\n  it 'a' do\n  end\n«¦  it 'b' do\n  end\n¦  it 'c' do\n  end\n»end\n"),
    ("statements", "routes.rb", "routes.draw do\n  root 'a#a'\n«¦  resources :b\n¦  resources :c\n»end\n"),
    ("statements", "routes.rb", "routes.draw do\n  # Routes\n«¦  get '/b', to: 'b#b'\n¦  get '/c', to: 'c#c'\n»end\n"),
    ("statements", "Gemfile", "gem 'a'\n«¦gem 'b'\n¦gem 'c'\n»"),
    ("statements", "Rakefile", "task :a\n«¦desc 'B'\ntask :b\n¦desc 'C'\ntask :c\n»"),
    ("statements", "a.rb", "a\n«¦b <<~X\n  # b\nX\n¦c <<~X\n  # c\nX\n»"),
    ("statements", "a.rb", "class A\n«¦  private def b; end\n¦  private def c; end\n»end\n"),
    ("fields", "a.rb", "module A\n  A = 1\n«¦  B = 2\n¦  C = 3\n»end\n"),
    ("declarations", "a.rb", "require 'a'\n«¦require 'b'\n¦require 'c'\n»"),
    ("elements", "a.rb", "attr_reader :a«¦, :b¦, :c»\n"),
    ("elements", "a.rb", "A = %i[a«¦ b¦ c»]\n"),
    ("elements", "a.rb", "A = %w[\n  a\n«¦  b\n¦  c\n»]\n"),
    ("elements", "a.rb", "case a\nwhen 1 then a\n«¦when 2 then b\n¦when 3 then c\n»else z\nend\n"),
    ("fields parameters", "a.rb", "def initialize(a«¦, b: 1¦, c: 1»)\n  @a = a\n«¦  @b = b\n¦  @c = c\n»end\n"),
    ("parameters", "a.rb", "def f(a«¦, b: 1¦, c = 1¦, c = 1, b: 1»)\nend\n"),
    ("parameters", "a.rb", "def f(a«¦, &b¦, c: 1¦, c: 1, &b»)\nend\n"),
    ("imports", "a.php", "<?php\nuse N\\A;\n«¦use N\\B;\n¦use N\\C;\n»"),
    ("definitions", "a.php", "<?php\nclass A {\n«¦  function b() {}\n¦  function c() {}\n»}\n"),
    ("fields", "a.php", "<?php\nclass A {\n  const A = 1;\n«¦  const B = 2;\n¦  private $c;\n»}\n"),
    ("elements", "a.php", "<?php\nreturn match ($a) {\n«¦  'b' => 2,\n¦  'c' => 3,\n»};\n"),
    ("statements", "web.php", "<?php\n«¦Route::get('/b', B::class);\n¦Route::get('/c', C::class);\n»"),
    ("options", "a.php", "<?php\nreturn [\n  'a' => 1,\n«¦  'b' => 2,\n¦  'c' => 3,\n»];\n"),
    ("fields parameters parts", "a.php", "<?php\nfunction f($a«¦, $b = 1¦, $c = 1») {\n«¦  $this->b = $b;\n¦  $this->c = $c;\n»}\n"),
    ("definitions", "a.kt", "class A {\n  class B\n  internal constructor(val x: Int) {\n  }\n}\n«¦\nfun b() {}\n¦\nfun c() {}\n»"),
    ("imports", "a.kt", "package p\n\nimport n.A\n«¦import n.B\n¦import n.C\n»"),
    ("declarations", "a.kt", "fun a() {}\n«¦fun Int.f() {}\n¦fun Long.f() {}\n»"),
    ("fields", "a.kt", "class A {\n«¦  private val b = 2\n¦  private val c: Int = 3\n»}\n"),
    ("parameters", "a.kt", "fun f(a: Int«¦, b: Int = 1¦, c: Int = 1») {}\n"),
    ("parameters", "a.kt", "data class A(\n  val a: Int,\n«¦  val b: Int = 1,\n¦  val c: Int = 1,\n»)\n"),
    ("parameters", "a.kt", "enum class E {\n  A«¦,\n  B¦,\n  C»;\n\n  fun f() = 1\n}\n"),
    ("elements", "a.kt", "val a = when (x) {\n«¦  is B -> 2\n¦  is C -> 3\n»  else -> 0\n}\n"),
    ("options", "a.kt", "val a = f(1«¦, b = 2¦, c = 3»)\n"),
    ("elements", "a.kt", "val a = listOf(A«¦, B¦, C»)\n"),
    ("statements", "build.gradle.kts", 'dependencies {\n«¦  api("n:b:1")\n¦  api("n:c:1")\n»}\n'),
    ("imports", "a.swift", "import A\n«¦import B\n¦import C\n»"),
    ("declarations", "a.swift", "class A {}\n«¦extension A {\n  func b() {}\n}\n¦extension A {\n  func c() {}\n}\n»"),
    ("parameters statements", "a.swift", "func f(a: S = #file«¦, b: Int = 1¦, c: Int = 1») {\n  g()\n«¦  h(b)\n¦  i(c)\n»}\n"),
    ("statements", "a.swift", "func f() {\n«¦  b(())\n¦  c()\n»}\n"),
    ("parameters", "a.swift", "enum E {\n  case a\n«¦  case b\n¦  case c\n»}\n"),
    ("options", "a.swift", 'let a = ["a": 1«¦, "b": 2¦, "c": 3»]\n'),
    ("elements", "a.swift", "switch a {\ncase .a: a()\n«¦case .b: b()\n¦case .c: c()\n»}\n"),
    ("declarations", "a.c", "#include <a.h>\n«¦#include <b.h>\n¦#include <c.h>\n»"),
    ("definitions", "a.c", "int a;\n«¦int *b(void) {}\n¦int *c(void) {}\n»"),
    ("definitions", "a.h", "#ifndef A\n#define A\n«¦int b(void);\n¦int c(void);\n»#endif\n"),
    ("definitions", "a.h", '#ifdef __cplusplus\nextern "C" {\n#endif\n«¦int b(void);\n¦int c(void);\n»#ifdef __cplusplus\n}\n#endif\n'),
    ("fields", "a.h", "#define A 1\n«¦#define B 2 // b\n¦#define C 3\n»"),
    ("parameters", "a.c", "struct a {\n  int a;\n«¦  int b;\n¦  int (*c)(void);\n»};\n"),
    ("definitions", "a.cpp", "TEST(A, A) {}\n«¦TEST(A, B) {}\n¦TEST(A, C) {}\n»"),
    ("statements", "a.c", "void f(void) {\n  a();\n«¦  b();\n¦  c();\n»}\n"),
    ("elements", "a.c", "void f(int a) {\n  switch (a) {\n  case 1: break;\n«¦  case 2: b(); break;\n¦  case 3: c(); break;\n»  }\n}\n"),
    ("elements", "a.c", 'struct c all[] = {\n«¦  {"b", b},\n¦  {"c", c},\n»  {0},\n};\n'),
    ("declarations", "a.hpp", "class A {\n public:\n«¦  int f(int a);\n¦  int f(int a) const;\n» private:\n  int x;\n};\n"),
]
REFUSED = [
    ("both sides add A.slug", "a.rb", "class A\n  def a; end\n«¦  attr_reader :slug\n¦  def slug; end\n»end\n"),
    ("both sides add A.tojson", "a.php", "<?php\nclass A {\n«¦  function toJSON() {}\n¦  function toJson() {}\n»}\n"),
    ("both sides add A.F", "A.cs", "class A {\n«¦  void F(int a) {}\n¦  void F(int b = 1) {}\n»}\n"),
    ("'2'", "A.cs", "enum E {\n  A = 1,\n«¦  B = 2,\n¦  C = 2,\n»}\n"),
    ("'2'", "A.cs", "class A {\n«¦  const int B = 2;\n¦  const int C = 2;\n»}\n"),
    ("up", "A.cs", 'class A {\n«¦  [HttpGet("up")]\n  void B() {}\n¦  [HttpGet("up")]\n  void C() {}\n»}\n'),
    ("#if", "A.cs", "class A {\n«¦#if X\n¦  void C() {}\n»  void B() {}\n«¦#endif\n¦»}\n"),
    ("position", "A.cs", "class A {\n  void F(int a«¦, int b = 1¦, int c = 1») {}\n\n  void G() { F(1«¦¦, 2»); }\n}\n"),
    ("private", "a.rb", "class A\n  def a; end\n«¦  private\n  def b; end\n¦  def c; end\n»end\n"),
    ("private", "a.rb", "class A\n  def a; end\n«  private\n  def b; end\n¦¦  private\n  def b; end\n  def c; end\n»end\n"),
    ("positional", "a.rb", "run %w[cp«¦ b¦ c» d]\n"),
    ("rescue", "a.rb", "def f\n  a\n«¦rescue E\n  b\n¦  c\n»end\n"),
    ("exit", "a.rb", "def f\n  a\n«¦  return if b\n¦  c\n»end\n"),
    ("gem argument", "Gemfile", "gem 'a'\n«¦gem 'b', '1'\n¦gem 'b', '2'\n»"),
    ("argument", "a.rb", "a\n«¦has_many :b\n¦has_many :b, through: :c\n»"),
    ("both sides", "a.rb", "a <<~X\n  a\n«¦  b\n¦  c\n»X\n"),
    ("exit", "a.rb", "def f\n  a\n«¦  raise B\n¦  c\n»end\n"),
    ("depends on", "a.rb", "def f\n  a\n«¦  b = 1\n¦  c(b)\n»end\n"),
    ("depends on", "a.php", "<?php\nfunction f() {\n«¦  $b = 1;\n¦  c($b);\n»}\n"),
    ("position", "a.kt", "fun f(a: Int«¦, b: Int = 1¦, c: Int = 1») {}\n\nval x = f(1«¦¦, 2»)\n"),
    ("position", "a.cpp", "void f(int a«¦, int b = 1¦, int c = 1») {}\n\nint x = f(1«¦¦, 2»);\n"),
    ("expression", "a.rb", "i «<¦<=¦<» «n¦n¦m»\n"),
    ("both sides add 'b'", "a.php", "<?php\nreturn [\n«¦  'b' => 2,\n¦  'b' => 3,\n»];\n"),
    ("'2'", "a.php", "<?php\nenum E: int {\n«¦  case B = 2;\n¦  case C = 2;\n»}\n"),
    ("up", "a.php", "<?php\nclass A {\n«¦  #[Route('/up')]\n  function b() {}\n¦  #[Route('/up')]\n  function c() {}\n»}\n"),
    ("both sides add", "a.kt", 'val a = mapOf(\n«¦  "b" to 2,\n¦  "b" to 3,\n»)\n'),
    ("'2'", "a.kt", "enum class E {\n  A(1),\n«¦  B(2),\n¦  C(2),\n»}\n"),
    ("up", "a.kt", 'routing {\n«¦  get("/up") { b() }\n¦  get("/up") { c() }\n»}\n'),
    ("positional", "a.kt", "val a = f(1«¦, 2¦, 3»)\n"),
    ("'2'", "a.swift", "enum E: Int {\n«¦  case b = 2\n¦  case c = 2\n»}\n"),
    ("both sides add", "a.swift", 'let a = ["a": 1«¦, "b": 2¦, "b": 3»]\n'),
    ("'2'", "a.c", "#define A 1\n«¦#define B 2 // b\n¦#define C 0x2\n»"),
    ("'2'", "a.c", "enum e {\n«¦  B = 2,\n¦  C = 2,\n»};\n"),
    ("#else", "a.c", "#if X\nint a;\n«¦#else\nint b;\n¦int c;\n»#endif\n"),
    ("private", "a.cpp", "struct A {\n  int a;\n«¦ private:\n  int b;\n¦  int c;\n»};\n"),
    ("a version of", "a.swift", "class A {}\n«¦func f() {\n  a()\n  b()\n  c()\n}\n¦func f(x: X = 1) {\n  a()\n  b()\n  c()\n}\n»"),
    ("a version of", "a.c", "«¦/* Box\nby Ann\nMIT\nno warranty */\n\n¦/* Box\nby Bob\nMIT\nno warranty */\n\n»int a;\n"),
    ("one side removes or replaces", "a.kt", "fun f(a: A) {\n«¦  f(b)\n}\nfun f(a: B) {\n¦»  log(a, one, two, «three¦three¦four»)\n}\n"),
    ("does not parse", "a.h", "@interface A\n«¦- (void)b;\n¦- (void)c;\n»@end\n"),
]
VALID = [
    ("partial", "A.cs", "«¦partial class A { partial void F(); }\n¦partial class A { partial void F() {} }\n»"),
    ("generic", "A.cs", "«¦class A { int x; }\n¦class A<T> { int x; }\n»"),
    ("overloads", "A.cs", "class A { «¦A() {} void F(int a) {}¦static A() {} void F(ref int a) {} void I.F(int a) {}» }\n"),
    ("branches", "A.cs", "«¦#if X\nclass A {}\n#endif\n¦#if !X\nclass A {}\n#endif\n»"),
    ("reopened", "a.rb", "«¦class A\n  def f; end\nend\n¦class A\n  def self.f; end\nend\n»"),
    ("branches", "a.rb", "if x\n«¦  def f; end\n¦»else\n«¦¦  def f; end\n»end\n"),
    ("symbol and string", "a.rb", "a = { «¦b: 1,¦'b' => 2,» }\n"),
    ("kinds of names", "a.php", "<?php class A { «¦const a = 1; public $a;¦function a() {}» }\n"),
    ("namespaces", "a.php", "<?php namespace A; «¦use N\\X;¦» namespace B; «¦¦use N\\X;»\n"),
    ("qualified", "a.php", "<?php «use N\\A;¦¦use N\\A;» «¦¦new \\A(); B::A;»\n"),
    ("receivers", "a.kt", "«¦val A.x get() = 1\nclass F\n¦val B.x get() = 1\nfun F(a: Int) {}\n»"),
    ("overloads", "a.swift", "«¦func f(a: Int) {}\n¦func f(b: Int) {}\nfunc f(a: Int) async {}\n»"),
    ("constraints", "a.swift", "«¦extension A where T: B { func f() {} }\n¦extension A where T: C { func f() {} }\n»"),
    ("aliases", "a.swift", "«¦typealias B = A\n¦typealias C = A\n»"),
    ("branches", "a.swift", "#if X\n«¦let a = 1\n¦»#else\n«¦¦let a = 2\n»#endif\n"),
    ("declarations", "a.c", "«¦struct a;\nint f(void);\n#define A 1\n¦struct a { int x; };\nint f(void) {}\n#define A 1\n»"),
    ("undef", "a.c", "«¦#define A 1\n#undef A\n¦#define A 2\n»"),
    ("macros", "a.c", "«¦int TEST(a, b) {}\nTest(a, b) {}\nSETUP(c) {}\n¦int TEST(a, c) {}\nTest(a, c) {}\nTEARDOWN(c) {}\n»"),
    ("macros as headers", "a.c", "«¦SETUP(c) {}\n¦TEARDOWN(c) {}\n»"),
    ("unknown syntax", "a.c", "«¦BEGIN(a) @ int x = 1; END\n¦BEGIN(b) @ int x = 1; END\n»"),
    ("overloads", "a.cpp", "struct A { «¦void f(int *a); operator int() {}¦void f(int &a); operator bool() {}» };\n"),
]
INVALID = [
    ("both sides add A.F()", "A.cs", "«¦partial class A { void F() {} }\n¦partial class A { int F() {} }\n»"),
    ("both sides add A.f", "a.rb", "«¦class A\n  def f; end\nend\n¦class A\n  def f(a); end\nend\n»"),
    ("both sides add X", "a.php", "<?php «¦use A\\X;¦use B\\X;»\n"),
    ("both sides add C", "a.kt", "«¦import m.C\n¦import n.C\n»"),
    ("both sides add f(Int)", "a.kt", "«¦fun f(a: Int) {}\n¦fun f(b: Int = 1) {}\n»"),
    ("both sides add A.f()", "a.swift", "«¦class A { func f() {} }\n¦extension A { func f() {} }\n»"),
    ("both sides add f(_:T)", "a.swift", "«¦func f(_ a: T) {}\n¦func f(_ b: T = 1) {}\n»"),
    ("both sides add f", "a.c", "«¦int f(void) {}\n#if X\n#endif\n¦int f(int a) {}\n»"),
    ("both sides add macro A", "a.h", "#ifndef H\n«¦#define A 1\n¦#define A 2\n»#endif\n"),
    ("both sides add f(T&)", "a.cpp", "«¦void f(T &a) {}\n¦void f(T &b) {}\n»"),
    ("one side removes A, and the other uses it", "a.php", "<?php «use N\\A;¦¦use N\\A;» «¦¦new A();»\n"),
    ("one side removes A, and the other uses it", "a.kt", "«import n.A\n¦¦import n.A\n»«¦¦val a = A()\n»"),
]
# fmt: on


@examples(MERGED)
def test_edits_at_one_place_are_merged_by_these_rules(expected, path, example):
    *sides, merged = versions(example)
    result = merge_structure(path, Sides(*sides), is_checked_later=True)
    assert (result.content, " ".join(result.rules)) == (merged, expected)


@examples(REFUSED)
def test_edits_that_affect_each_other_stay_a_conflict(expected, path, example):
    with pytest.raises(Unmergeable, match=expected):
        merge_structure(path, Sides(*versions(example)[:3]), is_checked_later=True)


@examples(VALID)
def test_the_static_checks_accept_valid_code(expected, path, example):
    *sides, merged = versions(example)
    assert objections(path, merged, Sides(*sides)) == ()


@examples(INVALID)
def test_the_static_checks_find_doubled_and_missing_names(expected, path, example):
    *sides, merged = versions(example)
    assert objections(path, merged, Sides(*sides)) == (expected,)


@pytest.mark.parametrize("path", ["views/a.blade.php", "Gemfile.lock", "README.ru", "c"])
def test_a_similar_name_selects_no_language(path):
    assert detect_language(path) == ""
