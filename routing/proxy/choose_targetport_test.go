package proxy_test

import (
	"io"
	"net/netip"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// A TCP listener beside a site leads to its own port of the instance, or nowhere.
func TestTargetPort(t *testing.T) {
	const site, ssh, closed, unknown = 3000, 22, 23, 24
	listeners, fronts := []fsm.Listener{{}}, map[int]string{}
	for _, target := range []int{site, ssh, closed, unknown} {
		var port int
		port, fronts[target] = tcpPort(t)
		listeners = append(listeners, fsm.Listener{Port: port, Protocol: fsm.ProtocolTCP, TargetPort: target})
	}

	f := newFleet(t, fsm.Service{Listeners: listeners})
	main := f.script("i1", func(c *rawConn) { c.say("the site") }).addr
	second := f.listenAt("127.0.0.1:0", func(c *rawConn) { c.say("SSH-2.0") }).addr

	var ports fsm.PublishedPorts
	for target, address := range map[int]string{site: main, ssh: second, closed: refusing(t)} {
		ports = append(ports, fsm.PublishedPort{Container: target, Node: int(netip.MustParseAddrPort(address).Port())})
	}
	f.Must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "i1", Address: main, Ports: &ports}}})

	dial(t, fronts[ssh]).expect("SSH-2.0")
	for _, target := range []int{site, closed, unknown} {
		if got, _ := io.ReadAll(dial(t, fronts[target])); len(got) > 0 {
			t.Errorf("the listener for port %d gets %q", target, got)
		}
	}
	if failures := f.p.FailuresAt("web", "i1"); failures != 0 {
		t.Errorf("its other ports count as %d failures of the instance", failures)
	}
}
