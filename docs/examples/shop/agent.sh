# A stand-in for a coding agent. It calls no model, and knows only the tutorial's three goals.
#
# Like a real agent, it runs in a checkout of its own, once for each turn. Its message on stdin begins
# with the goal. If its work was sent back, the message ends with the reason.
set -eu
message=$(cat)

# Changes that have landed appear in the checkout of a program without a preset. Each goal waits for the
# previous one, so that the tutorial takes the same course every time. Real agents don't wait for each other.
wait_for() {
    echo "waiting for the previous goal"
    for _ in $(seq 900); do
        grep -q "$1" "$2" && return
        sleep 0.2
    done
    echo "'$1' has not appeared in $2. Give all three goals of the tutorial in one command." >&2
    exit 1
}

stop_if_done() {
    if grep -q "$1" "$2"; then
        echo "NOTHING TO DO: an earlier job has done this."
        exit
    fi
}

case $message in
*"test_price_has_cents"*)
    sleep 2 # lets you read "sent back" on the screen
    sed -i 's/:,}/:,.2f}/' shop/prices.py
    ;;
*"your edits would undo them"*)
    sleep 2
    cat > shop/cart.py <<END
def total(prices, discount=0, shipping=0):
    return sum(prices) - discount + shipping
END
    ;;
"Group thousands in prices"*)
    stop_if_done ':,' shop/prices.py
    # The mistake: 350 cents become "$3.5".
    sed -i 's/:.2f}/:,}/' shop/prices.py
    ;;
"Add a discount to total()"*)
    stop_if_done discount shop/cart.py
    wait_for ':,' shop/prices.py
    sed -i 's/total(prices/&, discount=0/; s/sum(prices)/& - discount/' shop/cart.py
    ;;
"Add shipping to total()"*)
    stop_if_done shipping shop/cart.py
    # The conflict: this edit is based on the file as it was before the discount landed.
    edited=$(sed 's/total(prices/&, shipping=0/; s/sum(prices)/& + shipping/' shop/cart.py)
    wait_for discount shop/cart.py
    echo "$edited" > shop/cart.py
    ;;
*)
    echo "This script knows only the goals of the tutorial. For others, use --agent claude-code." >&2
    exit 1
    ;;
esac

# Without this heading, the last lines of output would be shown as a report that may hold caveats.
echo "## Caveats: none"
