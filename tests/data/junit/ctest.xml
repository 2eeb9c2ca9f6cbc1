<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="(empty)"
	tests="7"
	failures="1"
	disabled="1"
	skipped="4"
	hostname=""
	time="0"
	timestamp="2026-12-26T01:06:09"
	>
	<testcase name="passes" classname="passes" time="0.00314923" status="run">
		<system-out></system-out>
	</testcase>
	<testcase name="fails" classname="fails" time="0.00265284" status="fail">
		<failure message=""/>
		<system-out></system-out>
	</testcase>
	<testcase name="not_built" classname="not_built" time="0" status="notrun">
		<skipped message="Unable to find executable"/>
		<system-out>Unable to find executable: no_such_program</system-out>
	</testcase>
	<testcase name="skipped" classname="skipped" time="0.00378689" status="notrun">
		<skipped message="SKIP_RETURN_CODE=77"/>
		<system-out></system-out>
	</testcase>
	<testcase name="disabled" classname="disabled" time="0" status="disabled">
		<system-out>Disabled</system-out>
	</testcase>
	<testcase name="lacks_file" classname="lacks_file" time="0" status="notrun">
		<skipped message="Required Files Missing"/>
		<system-out>Unable to find required file: nothing</system-out>
	</testcase>
	<testcase name="lacks_fixture" classname="lacks_fixture" time="0" status="notrun">
		<skipped message="Fixture dependency failed"/>
		<system-out>Failed test dependencies: fails</system-out>
	</testcase>
</testsuite>
