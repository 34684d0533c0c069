//go:build linux

package e2e_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestDevLeavesNothing ends a dev with a program, an instance with a secret file and a pool's machine, in each way but Ctrl-C.
func TestDevLeavesNothing(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, "python3")
	const script = devTools + `
export TMPDIR=$(mktemp -d)
chmod 755 $TMPDIR
paceline new cart
processes() { grep -lsE '^(paceline|python3|exe|sh)$' /proc/[0-9]*/comm | cut -d/ -f3; }
are_gone() { for pid in $old; do ! grep -qs '^State:.[^Z]' /proc/$pid/status || { tr '\0' ' ' < /proc/$pid/cmdline; return 1; }; done; }
fill() {
  shows 'at http://127.0.0.1:7780'
  has "$(add anna tea)" '* 200'
  echo x | paceline secret set key
  paceline deploy web --command @sample --min 1 --secret-file key=key
  secrets=$(readlink -e ${1:-$TMPDIR/*}/n1/instances/*/secrets)
  paceline pool create workers --provider command --min 1 --max 1 --cpu 1 --memory 512
  until_ok sh -c '[ $(paceline node list -o name | wc -l) = 2 ]'
  old=$(processes) dir=$(echo $TMPDIR/*)
}
is_clean() { until_ok are_gone; [ ! -e $dir ]; [ ! -e $secrets ]; }
`

	for name, steps := range map[string]string{
		"hang-up with a closed output": `
mkfifo pipe
cat pipe > log & reader=$!
env --default-signal paceline dev cart > pipe 2>&1 & dev=$!
fill
kill $reader; wait $reader || true
kill -HUP $dev; wait $dev
is_clean`,

		"kill": `
dev cart
fill
paceline dev --nodes 1 --port-base 7800 > beside 2>&1 & beside=$!
until_ok grep 'cluster ready' beside
has "$(paceline dev 2>&1)" '*add --port-base 7800'
[ -e $secrets ] # a running dev is left alone

kill -KILL $dev; wait $dev || true
dev cart
is_clean
shows "cleaning up after a dev that was killed: $dir"
paceline health --ready -e 127.0.0.1:7800
kill -INT $beside; wait $beside
end
shows 'discarded; to keep them next time, add --data-dir cart-data'`,

		"kill with a data directory, under nohup": `
nohup paceline dev cart --data-dir $TMPDIR.data > log 2>&1 & dev=$!
shows 'cluster ready'
kill -HUP $dev
fill $TMPDIR.data
kill -KILL $dev; wait $dev || true
dev cart
is_clean
end

dev cart --data-dir $TMPDIR.data
has "$(get /carts/anna/items)" '*tea* 200'
end
has "$(grep -c discard log)" 0
rm -r $TMPDIR.data`,
	} {
		t.Run(name, func(t *testing.T) { alone(t, script+steps+"\nrmdir $TMPDIR") })
	}
}

// TestDevRunsSeveralServices sends a message from one folder's service to another's, which fails until it has its secret.
func TestDevRunsSeveralServices(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, "python3")
	alone(t, devTools+`
paceline new shop
paceline new billing
cat > shop/handler.py <<'END'
def handle(turn: dict[str, object]) -> dict[str, object]:
    return {"body": "shop", "send": [{"group": "billing", "to": "anna"}]}
END
cat > billing/handler.py <<'END'
import os
def handle(turn: dict[str, object]) -> dict[str, object]:
    if turn["kind"] == "message":
        return {"values": {"key": os.environ["STRIPE_KEY"]}}
    return {"body": turn["values"]}
END
sed -i 's/^turns: true/&\nsecrets: {STRIPE_KEY: {secret: stripe}}/' billing/paceline.yaml
as() { get /carts/anna -H "Host: $1" "${@:2}"; }

dev shop billing --data-dir data --allow-host tunnel.test
shows 'paceline deploy ./shop && paceline deploy ./billing'
shows 'billing | dev: billing at http://billing.localhost:7780'
shows 'billing | dev: note: no value is set for STRIPE_KEY'
has "$(add anna tea)" '"shop" 200'
shows "messages to group billing wait until it has groups in its template's list handles, and senders: [shop]"
sed -i 's/^handles: \[/&groups, /; s/^    durable: true/&\n    senders: [shop]/' billing/paceline.yaml
shows "billing | KeyError: 'STRIPE_KEY'"
echo STRIPE_KEY=sk_1 > billing/.env
shows 'set key = "sk_1"'
has "$(as billing.localhost:7780)" '{"key":*"sk_1"} 200'
has "$(grep -c 'shop | dev: .* changed' log)" 0

for host in shop.localhost tunnel.test; do has "$(as $host -d x)" '"shop" 200'; done
for host in foreign.test:7780 localhost.foreign.test; do has "$(as $host -d x)" '* 404'; done
has "$(ss -Hltn 'src 127.0.0.1 and sport ge 28000 and sport le 28999')" '' # a page could try all these ports
end

dev billing shop --data-dir data
has "$(as localhost)" '{"key":*"sk_1"} 200'
shows 'shop at http://shop.localhost:7780'

sed -i 's/key: "path:2"/key: "header:Host"/' shop/paceline.yaml
echo 'def handle(turn): return {"alarm": 0} if turn["kind"] == "request" else {}' > shop/handler.py
shows 'use NAME.shop.localhost'
until_ok curl -f -H 'Host: acme.shop.localhost' localhost:7780 -d x
shows 'turn acme.shop.localhost: alarm → 200'
end`)
}

// TestDevIgnoresAProgramsOwnWrites runs a slow handler that appends to a file in its folder.
func TestDevIgnoresAProgramsOwnWrites(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, "python3")
	alone(t, devTools+`
paceline new cart
cat > cart/handler.py <<'END'
import os, time
def handle(turn: dict[str, object]) -> dict[str, object]:
    with open("visits.txt", "a") as visits:
        print(turn["key"], file=visits)
    time.sleep(3)
    return {"body": os.getpid()}
END
dev cart
for key in a b c d; do get /carts/$key > $key; has "$(cat $key)" '* 200'; done
shows 'seems to write visits.txt'
has "$(xargs < cart/visits.txt)" 'a b c d'
has "$(cat d)" "$(cat b)"

sed -i 's/os.getpid()/"edited"/' cart/handler.py
shows 'handler.py changed'
has "$(get /carts/a)" '"edited" 200'
end`)
}

// TestDevServesEditsOfADataFileUnderTraffic edits a file at a person's pace, while a page polls.
func TestDevServesEditsOfADataFileUnderTraffic(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, "python3")
	alone(t, devTools+`
paceline new cart
echo 0 > cart/price.txt
cat > cart/handler.py <<'END'
PRICE = int(open("price.txt").read())
def handle(turn: dict[str, object]) -> dict[str, object]:
    return {"body": PRICE}
END
dev cart
for price in 1 2 3; do
  for _ in $(seq $((30 + 10 * price))); do get /carts/anna > /dev/null; sleep 0.2; done
  echo $price > cart/price.txt
  until_ok sh -c "curl -s localhost:7780/carts/anna | grep -x $price"
done
end`)
}
