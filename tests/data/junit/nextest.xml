<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="nextest-run" tests="3" failures="1" errors="0" uuid="c45e3404-c016-4c6d-9bb4-3dc213c1bc4c" timestamp="2026-12-25T13:10:22.879+00:00" time="0.147">
    <testsuite name="shop" tests="3" disabled="0" errors="0" failures="1">
        <testcase name="cart::fails" classname="shop" timestamp="2026-12-25T13:10:22.880+00:00" time="0.034">
            <failure message="thread &apos;cart::fails&apos; (12970) panicked at src/lib.rs:1:69" type="test failure with exit code 101">thread &apos;cart::fails&apos; (12970) panicked at src/lib.rs:1:69:
explicit panic
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace</failure>
            <rerunFailure timestamp="2026-12-25T13:10:22.924+00:00" time="0.047" message="thread &apos;cart::fails&apos; (12973) panicked at src/lib.rs:1:69" type="test failure with exit code 101">thread &apos;cart::fails&apos; (12973) panicked at src/lib.rs:1:69:
explicit panic
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
                <system-out>
running 1 test
test cart::fails ... FAILED

failures:

failures:
    cart::fails

test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 3 filtered out; finished in 0.01s

</system-out>
                <system-err>
thread &apos;cart::fails&apos; (12973) panicked at src/lib.rs:1:69:
explicit panic
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
</system-err>
            </rerunFailure>
            <system-out>
running 1 test
test cart::fails ... FAILED

failures:

failures:
    cart::fails

test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 3 filtered out; finished in 0.01s

</system-out>
            <system-err>
thread &apos;cart::fails&apos; (12970) panicked at src/lib.rs:1:69:
explicit panic
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
</system-err>
        </testcase>
        <testcase name="cart::flaky" classname="shop" timestamp="2026-12-25T13:10:22.965+00:00" time="0.042">
            <flakyFailure timestamp="2026-12-25T13:10:22.880+00:00" time="0.084" message="thread &apos;cart::flaky&apos; (12972) panicked at src/lib.rs:1:163" type="test failure with exit code 101">thread &apos;cart::flaky&apos; (12972) panicked at src/lib.rs:1:163:
called `Result::unwrap_err()` on an `Ok` value: ()
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
                <system-out>
running 1 test
test cart::flaky ... FAILED

failures:

failures:
    cart::flaky

test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 3 filtered out; finished in 0.01s

</system-out>
                <system-err>
thread &apos;cart::flaky&apos; (12972) panicked at src/lib.rs:1:163:
called `Result::unwrap_err()` on an `Ok` value: ()
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
</system-err>
            </flakyFailure>
        </testcase>
        <testcase name="cart::passes" classname="shop" timestamp="2026-12-25T13:10:22.971+00:00" time="0.055">
        </testcase>
    </testsuite>
</testsuites>
