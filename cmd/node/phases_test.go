package node_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/socket"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

const (
	startPhases = `
observe the cluster: audit trail, membership, diagnostics, conditions
serve the API: API
open the store: store
serve: certificates, access log, proxy, internal ports, sampler, keys port, durable keys, diagnostics, machine, resources, DNS, Redis, added servers, traffic history, artifacts, history, agent
register: registration`

	endWorkPhases = `
finish proxied requests: proxy
close consoles: consoles
finish API requests: API
close traffic ports: proxy, DNS
await the data plane: proxy, DNS
close Redis ports: Redis
cancel loops: loops
await loops: loops
release: API, added servers, volumes`
)

func TestOrderOfPhases(t *testing.T) {
	t.Parallel()
	noRelay := func(context.Context, fsm.Command) (fsm.Result, error) { return fsm.Result{}, context.Canceled }

	for name, c := range map[string]struct {
		life func(t *testing.T, n *node.Node, start func())
		want string
	}{
		"stop": {func(t *testing.T, n *node.Node, start func()) {
			start()
			must(t, n.Stop(t.Context()))
		}, startPhases + `
note the shutdown: crash record
fail readiness: API, proxy
announce the stop: membership
hand leadership over: membership
hand shards over: store
await rerouting: membership
await requests for keys: durable keys` + endWorkPhases},

		"stop all": {func(t *testing.T, n *node.Node, start func()) {
			start()
			must(t, node.StopAll(t.Context(), []*node.Node{n}))
		}, startPhases + `
note the shutdown: crash record` + endWorkPhases},

		"upgrade in place": {func(t *testing.T, n *node.Node, start func()) {
			start()
			must(t, n.Yield(noRelay, nil))
			n.Retire(t.Context())
			n.EndTraffic()
		}, startPhases + `
note the shutdown: crash record
announce the upgrade: membership
hand leadership over: membership
hand shards over: store
close consoles: consoles
yield the API port: API
finish API requests: API
close Redis ports: Redis
cancel loops: loops
await loops: loops
release: API, added servers, volumes
retire DNS: DNS
retire the proxy: proxy
close traffic ports: proxy, DNS
await the data plane: proxy, DNS`},

		"kill": {func(_ *testing.T, n *node.Node, _ func()) { n.Kill() }, `
close consoles: consoles
finish API requests: API
cancel loops: loops
close Redis ports: Redis
abort traffic: proxy, DNS
await the data plane: proxy, DNS
await loops: loops
release: API, added servers, volumes`},

		"failure": {func(_ *testing.T, n *node.Node, _ func()) { n.Abandon() }, `
abort traffic: proxy, DNS
await the data plane: proxy, DNS
close Redis ports: Redis
release: API, added servers, volumes`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			configs := threeConfigs(t)
			cfg := configs[0]
			cfg.DNSAddr, cfg.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0"
			n, err := node.New(cfg.WithDefaults(), node.Environment{Sockets: socket.NewSet(nil), Drivers: []driver.Driver{fake.New("process", fake.Hooks{})}})
			must(t, err)
			defer n.Abandon()

			var got, last string
			n.TraceHooks(func(phase, component string) {
				if phase == last {
					got += ", " + component
				} else {
					got += "\n" + phase + ": " + component
				}
				last = phase
			})

			c.life(t, n, func() {
				must(t, n.Start(t.Context()))
				startWith(t, false, configs[1:]) // only now can the level arrive
				eventually(t, "the node is ready", func() bool { return n.Unready() == "" })
			})
			if got != c.want {
				t.Errorf("got:%s\n\nwant:%s", got, c.want)
			}
		})
	}
}

func TestNodeOnlyWires(t *testing.T) {
	const maxMethods = 80
	files, err := filepath.Glob("*.go")
	must(t, err)

	methods := 0
	for _, name := range files {
		text, err := os.ReadFile(name)
		must(t, err)
		if !strings.HasSuffix(name, "_test.go") {
			methods += strings.Count(string(text), "\nfunc (n *Node) ")
		}
	}
	if methods == 0 || methods > maxMethods {
		t.Errorf("Node has %d methods, want at most %d; give a feature a type or a package of its own", methods, maxMethods)
	}
}
