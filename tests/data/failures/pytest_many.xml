<?xml version="1.0" encoding="utf-8"?><testsuites name="pytest tests"><testsuite name="pytest" errors="0" failures="14" skipped="0" tests="14" time="0.681" timestamp="2027-01-02T18:26:30.709127+00:00"><testcase classname="test_shop" name="test_total_0" time="0.001"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_0():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:4: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_1" time="0.006"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_1():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:7: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_2" time="0.001"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_2():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:10: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_3" time="0.001"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_3():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:13: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_4" time="0.001"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_4():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:16: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_5" time="0.001"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_5():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:19: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_6" time="0.023"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_6():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:22: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_7" time="0.001"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_7():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:25: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_8" time="0.001"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_8():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:28: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_9" time="0.013"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_9():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:31: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_10" time="0.001"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_10():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:34: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_11" time="0.001"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_11():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:37: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_12" time="0.006"><failure message="sqlite3.OperationalError: no such table: orders">def test_total_12():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       shop.layer0("select * from orders")

test_shop.py:40: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 
shop.py:3: in layer0
    return layer1(q)
           ^^^^^^^^^
shop.py:5: in layer1
    return layer2(q)
           ^^^^^^^^^
shop.py:7: in layer2
    return layer3(q)
           ^^^^^^^^^
shop.py:9: in layer3
    return layer4(q)
           ^^^^^^^^^
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

q = 'select * from orders'

    def layer4(q):
        """Run a query.
        Line 0 of the documentation of this function, as libraries have it.
        Line 1 of the documentation of this function, as libraries have it.
        """
&gt;       return sqlite3.connect(":memory:").execute(q)
               ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
E       sqlite3.OperationalError: no such table: orders

shop.py:15: OperationalError</failure></testcase><testcase classname="test_shop" name="test_total_13" time="0.013"><failure message="AssertionError: assert {'total': 41} == {'total': 42}&#10;  &#10;  Differing items:&#10;  {'total': 41} != {'total': 42}&#10;  Use -v to get more diff">def test_total_13():
        for i in range(0): print(f"ERROR: cache miss for item {i}, asking the database instead")
&gt;       assert {"total": 41} == {"total": 42}
E       AssertionError: assert {'total': 41} == {'total': 42}
E         
E         Differing items:
E         {'total': 41} != {'total': 42}
E         Use -v to get more diff

test_shop.py:43: AssertionError</failure></testcase></testsuite></testsuites>