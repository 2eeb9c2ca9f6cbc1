"""Shows whether the tests without a fleet notice one-line faults: `make mutants`.

1. `targets` chooses the source lines, and `faults` lists their mutants, of which a seed draws a sample.
2. `nearness` chooses test files. `reach` measures which lines each of their tests runs, and caches that.
3. `forks` collects the tests once, and runs them in forks. A mutant exists only in the memory of its fork.
4. `trial` runs the tests that reach a mutant's line, the cheapest and nearest first, until one fails.

Only the bodies of Python functions are mutated: no constant of a module, default value or Lua script. A
program that a test starts runs without the mutant.

No maintained tool fits. mutmut 3 derives a module's name from its path, which `package-dir` breaks, and skips
properties and most other decorated functions. cosmic-ray edits the working tree, and starts pytest for each
mutant, which costs seconds. Its operators drop no statement or field, so only coverage.py is used.
"""
