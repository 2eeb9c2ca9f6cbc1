<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="jest tests" tests="3" failures="1" errors="1" time="0.688">
  <testsuite name="cart" errors="0" failures="1" skipped="1" timestamp="2026-12-25T13:10:25" time="0.247" tests="3">
    <testcase classname="cart passes" name="cart passes" time="0.002" file="cart.test.js">
    </testcase>
    <testcase classname="cart adds (1 + 1)" name="cart adds (1 + 1)" time="0.001" file="cart.test.js">
      <failure>Error: thrown: &quot;wrong&quot;

[cause]: Error: thrown: &quot;wrong&quot;
    at runTest (/checkout/node_modules/jest-runner/build/index.js:315:7)</failure>
    </testcase>
    <testcase classname="cart skipped" name="cart skipped" time="0" file="cart.test.js">
      <skipped/>
    </testcase>
  </testsuite>
  <testsuite name="broken.test.js" errors="1" failures="0" skipped="0" timestamp="1970-01-01T00:00:00" time="0" tests="0">
    <testcase classname="Test suite failed to run" name="broken.test.js" time="0" file="broken.test.js">
      <error>  ● Test suite failed to run

    broken
</error>
    </testcase>
    <testcase classname="Test suite failed to run" name="broken.test.js" time="0" file="broken.test.js">
      <failure>&quot;broken&quot;</failure>
    </testcase>
  </testsuite>
</testsuites>