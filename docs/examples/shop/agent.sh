# A stand-in for a coding agent, for the tutorial and `make demo`. It calls no model, and knows three goals.
#
# Like a real agent, it runs in a checkout of its own, once for each turn. Its message on stdin begins
# with the goal. If its work was sent back, the message ends with the reason. The pauses stand for the
# time that a model needs, so the three agents overlap, and end one after the other.
set -eu
message=$(cat)

stop_if_done() {
    if grep -q "$1" "$2"; then
        echo "NOTHING TO DO: an earlier job has done this."
        exit
    fi
}

# With --plan, one agent is the planner. It writes the steps first, and judges their result at the end.
case $message in
*"No step of your plan is left"*)
    echo "REASON: All three steps are merged, and the tests pass."
    exit
    ;;
"Plan the goal below"*)
    cat > ~/convoy-plan.json <<END
{"tasks": [
    {"id": "discount", "goal": "Add a discount to total()"},
    {"id": "shipping", "goal": "Add shipping to total()"},
    {"id": "thousands", "goal": "Group thousands in prices"}
]}
END
    echo "This plan is scripted, and so are its agents."
    exit
    ;;
esac

# A conflict comes back as git's markers in the file. The resolution keeps both features.
if grep -q '^<<<<<<< ' shop/cart.py; then
    sleep 2 # lets you read "sent back" on the screen
    cat > shop/cart.py <<END
def total(prices, discount=0, shipping=0):
    return sum(prices) - discount + shipping
END
    echo '{"outcome": "done", "caveats": []}'
    exit
fi

case $message in
*"test_discounted_price"*)
    sleep 2
    sed -i 's/:,}/:,.2f}/' shop/prices.py
    ;;
"Add a discount to total()"*)
    stop_if_done discount shop/cart.py
    sleep 2
    sed -i 's/total(prices/&, discount=0/; s/sum(prices)/& - discount/' shop/cart.py
    cat >> tests/test_shop.py <<'END'

    def test_discounted_price(self):
        self.assertEqual(format_price(total([400], discount=50)), "$3.50")
END
    ;;
"Group thousands in prices"*)
    stop_if_done ':,' shop/prices.py
    sleep 9
    # The mistake: 350 cents become "$3.5". Only the discount's new test shows that, and this checkout lacks it.
    sed -i 's/:.2f}/:,}/' shop/prices.py
    ;;
"Add shipping to total()"*)
    stop_if_done shipping shop/cart.py
    sleep 14
    # The conflict: this checkout lacks the discount, which has landed meanwhile.
    sed -i 's/total(prices/&, shipping=0/; s/sum(prices)/& + shipping/' shop/cart.py
    ;;
*)
    echo "This script knows only the goals of the tutorial. For others, use --agent claude-code." >&2
    exit 1
    ;;
esac

# Without this line, the last lines of output would be shown as a report that may hold caveats.
echo '{"outcome": "done", "caveats": []}'
