package remote_test

import (
	"context"
	"maps"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// keysListener is a node on a host that it shares.
type keysListener struct {
	addr     string
	port     int
	problems map[int]string
}

func (l keysListener) IsKeysPort(port int) bool   { return port == l.port }
func (l keysListener) PortErrors() map[int]string { return maps.Clone(l.problems) }

func (l keysListener) PortUse(port int) string {
	if l.IsKeysPort(port) {
		return "durable keys"
	}
	return ""
}

func (l keysListener) PortHost(internal bool) (string, bool) {
	if internal {
		return "192.0.2.2 " + l.addr, true
	}
	return "192.0.2.2", true
}

// wires is a cluster in which each call reaches the node that it names.
type wires struct {
	*wire
	byNode map[string]*wire
}

func (w wires) Call(ctx context.Context, node, method string, request []byte) ([]byte, error) {
	return w.byNode[node].Call(ctx, node, method, request)
}

func TestATakenPortOfDurableKeysIsReportedOnASharedHost(t *testing.T) {
	for name, tt := range map[string]struct {
		neighbor   keysListener
		isReported bool
	}{
		"the neighbor has another port":    {keysListener{addr: "127.0.0.1", port: 7807}, true},
		"the neighbor has another address": {keysListener{addr: "127.0.0.2", port: 7707}, true},
		"the neighbor serves both":         {keysListener{addr: "127.0.0.1", port: 7707}, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := fsmtest.New()
			c.Node(fsm.Node{Name: "n1", API: "192.0.2.2:7700"})
			c.Node(fsm.Node{Name: "n2", API: "192.0.2.2:7800"})
			byNode := map[string]*wire{}
			serve := func(node string, l keysListener) *remote.Ports {
				byNode[node] = &wire{state: c.State(), handlers: map[string]remote.Handler{}}
				p := remote.NewPorts(wires{byNode[node], byNode})
				p.Serve(l, l)
				return p
			}

			serve("n2", tt.neighbor)
			own := keysListener{addr: "127.0.0.1", port: 7707, problems: map[int]string{7707: "in use"}}
			if got := serve("n1", own).Unopened(t.Context(), "n1", own); (got[7707] != "") != tt.isReported {
				t.Errorf("the unopened ports are %v", got)
			}
		})
	}
}
