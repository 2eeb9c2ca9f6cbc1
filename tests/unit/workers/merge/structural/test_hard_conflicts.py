"""Pairs of edits that each work alone, and not together. No safe rule may merge them."""
# ruff: noqa: E501 - an example is one string

import pytest

from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.standalone import merge_files
from codeconvoy.workers.merge.structural.files import merge_structure
from codeconvoy.workers.merge.structural.items import Unmergeable
from tests.support.samples.merge_examples import examples, versions

APP = "app = make()\n"
CONFLICTS = [
    ("/up", "a.py", APP + '«¦@app.get("/up")\ndef up(): ...\n¦@app.get("/up")\ndef alive(): ...\n»'),
    ("/up", "a.py", APP + "«¦@app.get('/up', tags=[1])\ndef a(): ...\n¦@app.get(\"/up\")\ndef b(): ...\n»"),
    ("UP", "a.py", APP + "UP = 1\n«¦@app.get(UP)\ndef a(): ...\n¦@app.get(UP)\ndef b(): ...\n»"),
    (
        "ls",
        "a.py",
        APP + '«¦@app.command(name="ls")\ndef a(): ...\n¦@app.command(x, name="ls")\ndef b(): ...\n»',
    ),
    ("'8'", "a.py", "READ = 1\nWRITE = 2\nRUN = 4\n«¦DELETE = 8\n¦SHARE = 8\n»"),
    ("'8'", "a.py", "RUN = 4\n«¦DELETE = 0x08\n¦SHARE = 1 << 3\n»"),
    ("'8'", "a.py", "RUN = «4¦8¦4»\n«¦¦SHARE = 2**3\n»"),
    ("'8'", "a.py", "TIMEOUT = 8\nRUN = 4\n«¦DELETE = 8.0\n¦SHARE = 8\n»"),
    ("'0'", "a.py", "BAD = 1\n«¦OK = 0\n¦SKIPPED = 0\n»"),
    ("'2'", "a.py", 'EXIT = {\n    "usage": 1,\n«¦    "late": 2,\n¦    "denied": 2,\n»}\n'),
    ("jobs", "a.py", "A = 'a'\n«¦IN = 'jobs'\n¦OUT = \"jobs\"\n»"),
    ("mail", "a.py", "class U(B):\n    a = 1\n«¦    b = Column('mail')\n¦    c = Column('mail', T)\n»"),
    ("-v", "a.py", APP + "«¦app.add_argument('-v', '--verbose')\n¦app.add_argument('-v', '--version')\n»"),
    (
        "email",
        "a.go",
        'type U struct {\n\tID int\n«¦\tA string `json:"email"`\n¦\tB string `json:"email,omitempty"`\n»}\n',
    ),
    (
        "2",
        "a.go",
        'type U struct {\n\tID int\n«¦\tA string `protobuf:"bytes,2,opt"`\n¦\tB int `protobuf:"varint,2"`\n»}\n',
    ),
    ("'3'", "a.go", "package p\n\nconst A = 1\n«¦const B = 3\n¦const C = 3\n»"),
    ("'2'", "a.go", 'var m = map[string]int{\n\t"a": 1,\n«¦\t"b": 2,\n¦\t"c": 2,\n»}\n'),
    ("/up", "a.go", 'func f() {\n\ta()\n«¦\tmux.Handle("/up", b)\n¦\tmux.Handle("/up", c)\n»}\n'),
    (
        "tag",
        "a.rs",
        'struct M {\n  a: u8,\n«¦  #[prost(string, tag = "2")]\n  b: S,\n¦  #[prost(int32, tag = "2")]\n  c: i32,\n»}\n',
    ),
    ("/up", "a.rs", 'fn a() {}\n«¦#[get("/up")]\n/// B\nfn b() {}\n¦#[get("/up")]\nfn c() {}\n»'),
    ("'8'", "a.rs", "const A: u8 = 4;\n«¦const B: u8 = 8u8;\n¦const C: u8 = 0b1000;\n»"),
    (
        "short",
        "a.rs",
        "struct O {\n  a: u8,\n«¦  #[arg(short = 'v')]\n  b: u8,\n¦  #[arg(long, short = 'v')]\n  c: u8,\n»}\n",
    ),
    (
        "/up",
        "A.java",
        'class A {\n  int x;\n«¦  @Get("/up")\n  void b() {}\n¦  @Get(path = "/up")\n  void c() {}\n»}\n',
    ),
    (
        "'2'",
        "A.java",
        "class A {\n  static final long A = 1;\n«¦  static final long B = 2L;\n¦  static final long C = 2;\n»}\n",
    ),
    ("'2'", "A.java", 'enum E {\n  A(1, "a")«¦,\n  B(2, "b")¦,\n  C(2, "c")»;\n}\n'),
    ("up", "a.ts", "class A {\n  a = 1;\n«¦  @Get('up')\n  b() {}\n¦  @Get('up')\n  c() {}\n»}\n"),
    (
        "mail",
        "a.ts",
        "class A {\n  a = 1;\n«¦  @Column({ name: 'mail' }) b: S;\n¦  @Column({ name: 'mail', x }) c: S;\n»}\n",
    ),
    ("SAVE", "a.ts", "export const A = 'A';\n«¦export const B = 'SAVE';\n¦export const C = 'SAVE';\n»"),
    ("default", "a.js", "let a;\n«¦export default function b() {}\n¦export default function c() {}\n»"),
    ("ctrl", "a.js", "const keys = {\n  a: 'a',\n«¦  save: 'ctrl+s',\n¦  sort: 'ctrl+s',\n»};\n"),
    ("/up", "a.js", "a();\n«¦app.get('/up', b);\n¦app.get('/up', c);\n»"),
    ("8081", "a.json", '{\n  "web": 8080«¦,\n  "admin": 8081¦,\n  "metrics": 8081»\n}\n'),
    ("8081", "a.toml", "[ports]\nweb = 8080\n«¦admin = 8081\n¦metrics = 8081\n»"),
    ("E2", "a.yaml", "codes:\n  a: E1\n«¦  b: E2\n¦  c: E2\n»"),
    ("label", "a.md", "See it.\n\n[1]: a\n«¦[2]: b\n¦[2]: c\n»"),
    ("label", "a.md", "1. Install\n«¦2. Start\n¦2. Configure\n»"),
    ("label", "a.md", "| code | why |\n|---|---|\n| 1 | usage |\n«¦| 2 | late |\n¦| 2 | denied |\n»"),
    ("label", "a.rst", "Text.\n\n«¦.. _docs: a\n¦.. _docs: b\n»"),
]
CHECKED = [
    (
        "declarations",
        "a.py",
        APP + '«¦@app.get("/u/{n}")\ndef user(n): ...\n¦@app.get("/u/me")\ndef me(): ...\n»',
    ),
    ("declarations", "a.py", APP + "«¦@app.before\ndef a(): ...\n¦@app.before\ndef b(): ...\n»"),
    (
        "declarations",
        "a.py",
        "import pytest\n«¦@pytest.fixture(autouse=True)\ndef a(): ...\n¦def test_b(): ...\n»",
    ),
    (
        "declarations",
        "a.py",
        "from m import M\n«¦class A(M):\n    table = 't'\n¦class B(M):\n    table = 't'\n»",
    ),
    (
        "declarations",
        "a.py",
        "x = 1\n«¦class A(Exception):\n    code = 4\n¦class B(Exception):\n    code = 4\n»",
    ),
    ("declarations", "a.py", "x = 1\n«¦def open(a): ...\n¦def read(a):\n    return open(a)\n»"),
    (
        "declarations",
        "a.py",
        "class A:\n    x = 1\n«¦    def __eq__(s, o): ...\n¦    def __hash__(s): ...\n»",
    ),
    ("declarations", "a.py", "class Meta:\n    a = 1\n«¦    fields = 'b'\n¦    exclude = 'c'\n»"),
    ("declarations", "a.py", "class L(Enum):\n    A = 1\n«¦    B = 3\n¦    C = 2\n»"),
    (
        "declarations",
        "a.py",
        "def f(self, s):\n    self.a = 0\n«¦    self.b = s.read(2)\n¦    self.c = s.read(4)\n»",
    ),
    ("declarations", "a.py", "A = 1\n«¦B = A * 2\n¦C = A + 1\n»"),
    ("declarations", "a.py", "import a\n«¦from b import *\n¦from c import *\n»"),
    ("declarations", "a.py", "A = 2\n«¦B = A\n¦C = 2\n»"),
    ("options", "a.py", "run(\n    a,\n«¦    capture_output=True,\n¦    stdout=DEVNULL,\n»)\n"),
    ("options", "a.py", "ESCAPES = {\n    '>': 'gt',\n«¦    '<': '&lt;',\n¦    '&': '&amp;',\n»}\n"),
    ("options", "a.py", "f(\n    low=«1¦5¦1»,\n«¦¦    high=3,\n»)\n"),
    ("prose statements", "a.py", '""">>> x = 1\n«¦\n>>> x = 2\n¦\n>>> x\n1\n»"""\n'),
    (
        "declarations",
        "a.go",
        'type U struct {\n\tID int\n«¦\tMail string `json:"Email"`\n¦\tEmail string\n»}\n',
    ),
    ("declarations", "a.go", "type U struct {\n\tID int\n«¦\tio.Closer\n¦\t*os.File\n»}\n"),
    ("declarations", "a.go", 'import (\n\t"a"\n«¦\t_ "b/sqlite"\n¦\t_ "c/sqlite3"\n»)\n'),
    ("declarations", "a.go", "package p\n«¦\nfunc init() { a = 1 }\n¦\nvar b = a\n»"),
    ("options", "a.go", "var c = Config{\n\tA: 1,\n«¦\tTLS: t,\n¦\tInsecure: true,\n»}\n"),
    ("declarations", "a.rs", "#[repr(C)]\nstruct H {\n  a: u8,\n«¦  b: u8,\n¦  c: u32,\n»}\n"),
    ("declarations", "a.rs", "#[derive(PartialOrd)]\nstruct V {\n  a: u8,\n«¦  b: u8,\n¦  c: u8,\n»}\n"),
    ("declarations", "a.rs", "struct A;\n«¦impl Display for A {}\n¦impl ToString for A {}\n»"),
    ("declarations", "a.rs", "use a::A;\n«¦use b::*;\n¦use c::*;\n»"),
    ("declarations", "A.java", "@AllArgsConstructor\nclass A {\n  int a;\n«¦  int b;\n¦  int c;\n»}\n"),
    ("declarations", "A.java", "class A {\n  int a;\n«¦  @Bean\n  S b() {}\n¦  @Bean\n  S c() {}\n»}\n"),
    ("declarations", "A.java", "class A {\n  int a;\n«¦  int b = n++;\n¦  int c = next();\n»}\n"),
    ("declarations", "A.java", "import a.A;\n«¦import java.awt.*;\n¦import java.util.*;\n»class B {}\n"),
    ("options", "A.java", '@Job(a = 1«¦, cron = "*"¦, rate = 5»)\nclass A {}\n'),
    ("declarations", "a.ts", "import a from 'a';\n«¦import './dark.css';\n¦import './reset.css';\n»"),
    ("declarations", "a.ts", "export * from './a';\n«¦export * from './b';\n¦export * from './c';\n»"),
    ("declarations", "a.js", "describe('a', () => {\n«¦  it.only('b', f);\n¦  it('c', f);\n»});\n"),
    ("options", "a.js", "fetch(u, { a«¦, method: 'GET'¦, body: b» });\n"),
    ("options", "a.tsx", "const a = <input a«¦ value={v}¦ defaultValue={d}» />;\n"),
    (
        "options",
        "package.json",
        '{"exports": {\n  "import": "a"«¦,\n  "default": "b"¦,\n  "require": "c"»\n}}\n',
    ),
    ("options", "a.json", '{\n  "min": «1¦5¦1»,\n  "max": «9¦9¦3»\n}'),
    ("options", "Cargo.toml", '[dependencies.a]\nversion = "1"\n«¦branch = "b"\n¦tag = "c"\n»'),
    ("options", "Cargo.toml", '[dependencies]\na = { features = ["x"«¦, "native-tls"¦, "rustls"»] }\n'),
    ("options", "Chart.yaml", "dependencies:\n  - name: a\n«¦    tags: b\n¦    condition: c\n»"),
    ("options", "a.toml", "[a]\n«¦[b]\nport = 80\n¦[c]\nport = 80\n»"),
    ("options", "a.yaml", "steps:\n  - name: a\n«¦    run: b\n¦    uses: c\n»"),
    (
        "options",
        "a.yaml",
        "services:\n  a: {}\n«¦  b:\n    ports: [80]\n    image: b\n¦  c:\n    ports: [80]\n»",
    ),
]


@examples(CONFLICTS)
def test_one_claim_of_both_sides_is_a_conflict_also_with_a_check(expected, path, example):
    with pytest.raises(Unmergeable, match=f"both sides use .*{expected}"):
        merge_structure(path, Sides(*versions(example)[:3]), is_checked_later=True)


@examples(CHECKED)
def test_additions_that_can_interact_need_a_check(expected, path, example):
    *sides, _ = versions(example)
    assert "needs a check" in merge_files(*sides, path).refusal
    assert merge_structure(path, Sides(*sides), is_checked_later=True).rules == tuple(expected.split())
