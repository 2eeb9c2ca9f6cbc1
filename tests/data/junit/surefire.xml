<?xml version="1.0" encoding="UTF-8"?>
<testsuite xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:noNamespaceSchemaLocation="https://maven.apache.org/surefire/maven-surefire-plugin/xsd/surefire-test-report-3.0.xsd" version="3.0" name="shop.CartTest" time="0.216" tests="3" errors="1" skipped="0" failures="1">
  <properties>
  </properties>
  <testcase name="passes" classname="shop.CartTest" time="0.27"/>
  <testcase name="fails" classname="shop.CartTest" time="0.152">
    <failure type="org.opentest4j.AssertionFailedError"><![CDATA[org.opentest4j.AssertionFailedError: 
	at shop.CartTest.fails(CartTest.java:2)
]]></failure>
    <rerunFailure type="org.opentest4j.AssertionFailedError">
      <stackTrace><![CDATA[org.opentest4j.AssertionFailedError: 
	at shop.CartTest.fails(CartTest.java:2)
]]></stackTrace>
    </rerunFailure>
  </testcase>
  <testcase name="flaky" classname="shop.CartTest" time="0.001">
    <flakyFailure type="org.opentest4j.AssertionFailedError">
      <stackTrace><![CDATA[org.opentest4j.AssertionFailedError: 
	at shop.CartTest.flaky(CartTest.java:2)
]]></stackTrace>
    </flakyFailure>
  </testcase>
  <testcase name="divides(int)[1]" classname="shop.CartTest" time="0.273"/>
  <testcase name="divides(int)[2]" classname="shop.CartTest" time="0.082">
    <error message="/ by zero" type="java.lang.ArithmeticException"><![CDATA[java.lang.ArithmeticException: / by zero
	at shop.CartTest.divides(CartTest.java:3)
]]></error>
    <rerunError message="/ by zero" type="java.lang.ArithmeticException">
      <stackTrace><![CDATA[java.lang.ArithmeticException: / by zero
	at shop.CartTest.divides(CartTest.java:3)
]]></stackTrace>
    </rerunError>
  </testcase>
  <testcase name="skipped" classname="shop.CartTest" time="0.0">
    <skipped message="void shop.CartTest.skipped() is @Disabled"/>
  </testcase>
</testsuite>
