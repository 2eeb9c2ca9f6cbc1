<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="jest tests" tests="14" failures="14" errors="0" time="1.403">
  <testsuite name="undefined" errors="0" failures="14" skipped="0" timestamp="2027-01-02T18:28:23" time="1.23" tests="14">
    <testcase classname=" total 0" name=" total 0" time="0.004">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:3:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 1" name=" total 1" time="0.001">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:7:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 2" name=" total 2" time="0.001">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:11:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 3" name=" total 3" time="0">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:15:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 4" name=" total 4" time="0">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:19:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 5" name=" total 5" time="0">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:23:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 6" name=" total 6" time="0.001">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:27:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 7" name=" total 7" time="0">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:31:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 8" name=" total 8" time="0.001">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:35:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 9" name=" total 9" time="0.001">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:39:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 10" name=" total 10" time="0.001">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:43:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 11" name=" total 11" time="0">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:47:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 12" name=" total 12" time="0">
      <failure>Error: no such table: orders
    at Object.&lt;anonymous&gt; (/checkout/shop.test.js:51:8)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
    <testcase classname=" total 13" name=" total 13" time="0.016">
      <failure>Error: expect(received).toEqual(expected) // deep equality

- Expected  - 1
+ Received  + 1

  Object {
-   &quot;total&quot;: 42,
+   &quot;total&quot;: 41,
  }
    at Object.toEqual (/checkout/shop.test.js:55:21)
    at new Promise (&lt;anonymous&gt;)
    at runTestInternal (/checkout/node_modules/jest-runner/build/runTest.js:367:16)
    at runTest (/checkout/node_modules/jest-runner/build/runTest.js:444:34)</failure>
    </testcase>
  </testsuite>
</testsuites>