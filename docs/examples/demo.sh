# `make demo`: gives one request to a planner and three scripted agents, with the commands that a user types.
#
# Usage: sh demo.sh FOLDER. The folder gets a new copy of the example project, and the fleet's data.
set -eu
example=$(cd "$(dirname "$0")/shop" && pwd)
shop=$1/shop
request="Give the shop discounts, shipping, and prices that group thousands"

# The demo starts a Kafka and a Redis of its own, and stops them at its end.
unset CONVOY_KAFKA CONVOY_REDIS CONVOY_DATA
export CONVOY_LINGER_SECONDS=0 CONVOY_ROLES="$example/roles.toml"

mkdir -p "$1"
rm -rf "$shop" "$1/clone"
cp -r "$example" "$shop"
cd "$shop"
git init -q -b main
git config user.name "codeconvoy demo"
git config user.email demo@codeconvoy.invalid
git config commit.gpgsign false
git add .
git commit -qm "Open the shop"

cat <<END
The agents of this demo are scripted, so it needs no key. Kafka, the sandboxes, the merges
and the tests are real. Watch for this:

  1. A planner splits one request into three steps, and three agents work on them at once.
  2. Two agents rewrite the function total(). The later one is sent the conflict, and resolves it.
  3. One change passes the tests alone, but fails with another agent's work. The gate sends it
     back, and its agent repairs it.

\$ convoy run --plan "$request"
END
convoy run --agent script --check "make test" --plan --no-wait-for-answers "$request"

branch=$(git for-each-ref --format='%(refname:short)' refs/heads/convoy)
printf '\nThe tests, in a fresh clone of %s:\n' "$branch"
git clone -q --branch "$branch" . ../clone
make --no-print-directory -C ../clone test
printf '\nThe scripted agents are done, and the branch is green. Read their commits:\n'
printf '  git -C "%s" log -p main..%s\n' "$PWD" "$branch"
