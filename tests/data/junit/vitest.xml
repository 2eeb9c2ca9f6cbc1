<?xml version="1.0" encoding="UTF-8" ?>
<testsuites name="vitest tests" tests="4" failures="2" errors="0" time="0.007922065">
    <testsuite name="broken.test.js" timestamp="2026-12-25T13:06:50.615Z" hostname="vm" tests="1" failures="1" errors="0" skipped="0" time="0">
        <testcase classname="broken.test.js" name="broken.test.js" time="0">
            <failure message="broken">
Unknown Error: broken
            </failure>
        </testcase>
    </testsuite>
    <testsuite name="cart.test.js" timestamp="2026-12-25T13:06:50.631Z" hostname="vm" tests="3" failures="1" errors="0" skipped="1" time="0.007922065">
        <testcase classname="cart.test.js" name="cart &gt; passes" time="0.003327529">
        </testcase>
        <testcase classname="cart.test.js" name="cart &gt; adds (1 + 1)" time="0.000542287">
            <failure message="wrong">
Unknown Error: wrong
            </failure>
        </testcase>
        <testcase classname="cart.test.js" name="cart &gt; skipped" time="0">
            <skipped/>
        </testcase>
    </testsuite>
</testsuites>
