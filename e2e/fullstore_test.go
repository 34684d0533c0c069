//go:build linux

package e2e_test

import (
	"fmt"
	"path/filepath"
	"testing"
)

// TestExpiringCartsFreeAFullNode writes each cart twice, so its timer must send another one before it deletes the cart.
// Long keys fill the memory, because large values would stay on the disk.
func TestExpiringCartsFreeAFullNode(t *testing.T) {
	t.Parallel()
	full(t)
	needs(t, "python3")
	examples, err := filepath.Abs("../examples")
	must(t, err)

	alone(t, within+fmt.Sprintf("ln -s %q examples\n", examples)+`
paceline agent --name n1 --data-dir n1 --allow-artifacts --allow-unconfined --traffic-addr 127.0.0.1:7780 --store-memory 1 2>n1.log &
until_ok paceline health --ready
paceline deploy carts examples/carts/carts.py --shard-key path:2 --turns --env IDLE_SECONDS=10
put() { curl -s -o /dev/null -w '%{http_code}' "http://127.0.0.1:7780/carts/$1" --json "$2"; }
is_stored() { [ "$(put "$@")" = 200 ]; }
until_ok is_stored first '{}'

long=$(python3 -c 'print("y" * 1000)')
for n in $(seq 1000); do is_stored "$long$n" '{}' && is_stored "$long$n" '{"note": 1}' || break; done
[ "$(put "${long}new" '{}')" = 507 ]

is_empty() { keys=$(paceline durable list carts -o name) && [ -z "$keys" ]; }
for _ in $(seq 90); do is_empty && break; sleep 1; done
paceline durable list carts
is_empty
until_ok is_stored "${long}new" '{}'
`)
}
