<?xml version="1.0" encoding="UTF-8"?>
<testsuite xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:noNamespaceSchemaLocation="https://maven.apache.org/surefire/maven-surefire-plugin/xsd/surefire-test-report-3.0.xsd" version="3.0" name="ShopTest" time="0.299" tests="14" errors="13" skipped="0" failures="1">
  
  <testcase name="total10" classname="ShopTest" time="0.08">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total10(ShopTest.java:24)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total11" classname="ShopTest" time="0.008">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total11(ShopTest.java:26)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total12" classname="ShopTest" time="0.004">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total12(ShopTest.java:28)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total13" classname="ShopTest" time="0.009">
    <failure message="expected: &lt;42&gt; but was: &lt;41&gt;" type="org.opentest4j.AssertionFailedError"><![CDATA[org.opentest4j.AssertionFailedError: expected: <42> but was: <41>
	at org.junit.jupiter.api.AssertionFailureBuilder.build(AssertionFailureBuilder.java:151)
	at org.junit.jupiter.api.AssertionFailureBuilder.buildAndThrow(AssertionFailureBuilder.java:132)
	at org.junit.jupiter.api.AssertEquals.failNotEqual(AssertEquals.java:197)
	at org.junit.jupiter.api.AssertEquals.assertEquals(AssertEquals.java:150)
	at org.junit.jupiter.api.AssertEquals.assertEquals(AssertEquals.java:145)
	at org.junit.jupiter.api.Assertions.assertEquals(Assertions.java:531)
	at ShopTest.total13(ShopTest.java:30)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
]]></failure>
  </testcase>
  <testcase name="total0" classname="ShopTest" time="0.01">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total0(ShopTest.java:4)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total1" classname="ShopTest" time="0.006">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total1(ShopTest.java:6)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total2" classname="ShopTest" time="0.009">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total2(ShopTest.java:8)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total3" classname="ShopTest" time="0.002">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total3(ShopTest.java:10)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total4" classname="ShopTest" time="0.003">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total4(ShopTest.java:12)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total5" classname="ShopTest" time="0.004">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total5(ShopTest.java:14)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total6" classname="ShopTest" time="0.005">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total6(ShopTest.java:16)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total7" classname="ShopTest" time="0.001">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total7(ShopTest.java:18)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total8" classname="ShopTest" time="0.002">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total8(ShopTest.java:20)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
  <testcase name="total9" classname="ShopTest" time="0.003">
    <error message="query failed" type="java.lang.IllegalStateException"><![CDATA[java.lang.IllegalStateException: query failed
	at ShopTest.total9(ShopTest.java:22)
	at java.base/java.lang.reflect.Method.invoke(Method.java:569)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
	at java.base/java.util.ArrayList.forEach(ArrayList.java:1511)
Caused by: java.sql.SQLException: no such table: orders
	... 4 more
]]></error>
  </testcase>
</testsuite>