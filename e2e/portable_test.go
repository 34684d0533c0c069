//go:build linux

package e2e_test

import (
	"strings"
	"testing"
)

// asOnMacOS leaves only 127.0.0.1, and has $paceline run as an ordinary user, in a directory that is removed at the end.
const asOnMacOS = within + `
ip addr del 127.0.0.1/8 dev lo
ip addr add 127.0.0.1/32 dev lo
own=$(mktemp -d -p /tmp)
trap 'rm -rf "$own"' EXIT
chmod 777 "$own"
install paceline "$own"
export HOME=$own XDG_CONFIG_HOME=$own/config TMPDIR=$own
paceline="setpriv --reuid 65534 --regid 65534 --clear-groups $own/paceline"
nothing_runs() { ! grep -qs 'PACELINE_INSTANCE=' /proc/[0-9]*/environ; }
`

// TestPortableDemo runs the demo as macOS does.
func TestPortableDemo(t *testing.T) {
	full(t)
	needs(t, "setpriv")
	const last = "demo shards"

	out := alone(t, asOnMacOS+`
PACELINE_PORTABLE_DRIVER=true $paceline demo --dir "$own/data" >out 2>&1 & demo=$!
while kill -0 $demo && ! grep -q '`+last+`' out; do sleep 0.2; done
kill $demo || :
wait $demo || :
cat out
grep -q 'using the portable driver' "$own/data/n1.log"
until_ok nothing_runs`)

	wantFailovers(t, out, "kill")
	if !strings.Contains(out, last) {
		t.Errorf("the demo ended before %q:\n%s", last, out)
	}
}

func TestPortableDev(t *testing.T) {
	t.Parallel()
	needs(t, "setpriv")
	alone(t, asOnMacOS+`
timeout 60 paceline dev --portable-driver 2>&1 | grep 'never run as root'

$paceline dev --portable-driver & dev=$!
until_ok paceline health --ready
paceline deploy web --command @sample --check-http /healthz --min 3 --host web
until_ok curl -fsS -H 'Host: web' http://127.0.0.1:7782/whoami

paceline template create db --command @sample --volume data
paceline group create db --template db --min 1 --max 1
refused() { paceline instance list --all -o json | grep 'without the portable driver'; }
until_ok refused

if nothing_runs; then exit 1; fi
kill -KILL $dev
until_ok nothing_runs`)
}
