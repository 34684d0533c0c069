package remote_test

import (
	"net/netip"
	"testing"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/remote"
)

var callerFrom, callerTo = netip.MustParseAddrPort("127.0.0.1:40000"), netip.MustParseAddrPort("127.0.0.1:5432")

// membersAt returns the status of n1 in a cluster with n2, given their peer addresses.
func membersAt(own, other string) func() cluster.Status {
	members := []cluster.Member{{Name: "n1", Peer: own, Status: cluster.StatusAlive}, {Name: "n2", Peer: other, Status: cluster.StatusAlive}}
	return func() cluster.Status { return cluster.Status{Node: "n1", Members: members} }
}

func TestOnlyNodesOfThisMachineAreAskedForACaller(t *testing.T) {
	for name, c := range map[string]struct {
		machine, own, other string
		calls               int
		want                string
	}{
		"loopback":          {"m1", "127.0.0.1:7701", "127.0.0.2:7701", 1, "web-1"},
		"the same address":  {"m1", "192.0.2.1:7701", "192.0.2.1:7711", 1, "web-1"},
		"another machine":   {"m2", "192.0.2.1:7701", "192.0.2.2:7701", 0, ""},
		"another namespace": {"m2", "192.0.2.1:7701", "192.0.2.1:7711", 1, ""},
	} {
		w := newLaterWire()
		got := remote.NewCallers(w, c.machine, membersAt(c.own, c.other)).Find(t.Context(), "db", callerFrom, callerTo)
		if got != c.want || len(w.calls) != c.calls {
			t.Errorf("%s: found %q with the calls %q", name, got, w.calls)
		}
	}
}
