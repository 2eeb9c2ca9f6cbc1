<?xml version="1.0" encoding="utf-8"?><testsuites name="pytest tests"><testsuite name="pytest" errors="2" failures="3" skipped="1" tests="8" time="0.216" timestamp="2026-12-25T13:06:38.465152+00:00" hostname="vm"><testcase classname="" name="tests.test_broken" time="0.000"><error message="collection failure">ImportError while importing test module '/checkout/tests/test_broken.py'.
Hint: make sure your test modules/packages have valid Python names.
Traceback:
/usr/lib/python3.11/importlib/__init__.py:126: in import_module
    return _bootstrap._gcd_import(name[level:], package, level)
           ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
tests/test_broken.py:1: in &lt;module&gt;
    import missing
E   ModuleNotFoundError: No module named 'missing'</error></testcase><testcase classname="tests.test_cart" name="test_passes" time="0.001" /><testcase classname="tests.test_cart" name="test_fails" time="0.001"><failure message="assert 1 == 2">E   assert 1 == 2</failure></testcase><testcase classname="tests.test_cart" name="test_skipped" time="0.000"><skipped type="pytest.skip" message="unconditional skip">/checkout/tests/test_cart.py:4: unconditional skip</skipped></testcase><testcase classname="tests.test_cart" name="test_teardown" time="0.000"><failure message="assert False">E   assert False</failure></testcase><testcase classname="tests.test_cart" name="test_teardown" time="0.000"><error message="failed on teardown with &quot;OSError&quot;">E   OSError</error></testcase><testcase classname="tests.test_cart.TestTotal" name="test_text[a.b]" time="0.001" /><testcase classname="tests.test_cart.TestTotal" name="test_text[$(id); 'c']" time="0.001"><failure message="assert &quot;$(id); 'c'&quot; == 'a.b'&#10;  &#10;  - a.b&#10;  + $(id); 'c'">E   assert "$(id); 'c'" == 'a.b'
      
      - a.b
      + $(id); 'c'</failure></testcase></testsuite></testsuites>