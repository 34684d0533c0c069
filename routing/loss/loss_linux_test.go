package loss_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/routing/loss"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestSuspect(t *testing.T) {
	const nodeAddress = "192.0.2.2:7700"
	down := fsm.NodeDown{Node: "n2", Incarnation: 1, Term: 1}
	retaining := fsm.NodeDown{Node: "n2", Incarnation: 1, Term: 1, Responding: &[]string{"web"}}
	drain := fsm.StopInstances{Instances: []string{"web"}}
	lost, probed := &loss.Suspicion{IsLost: true}, &loss.Suspicion{NodeAddress: nodeAddress}

	for name, c := range map[string]struct {
		instance, node string
		commands       []fsm.Command
		isUnconfirmed  bool
		want           *loss.Suspicion
	}{
		"running":                    {"web", "n2", nil, false, nil},
		"draining":                   {"web", "n2", []fsm.Command{drain}, false, nil},
		"lost":                       {"web", "n2", []fsm.Command{down}, false, lost},
		"lost while draining":        {"web", "n2", []fsm.Command{drain, down}, false, lost},
		"lost in an unconfirmed one": {"web", "n2", []fsm.Command{down}, true, nil},
		"retained":                   {"web", "n2", []fsm.Command{retaining}, false, nil},
		"retained no more":           {"web", "n2", []fsm.Command{retaining, fsm.EndRetention{Node: "n2", Incarnation: 1, Instances: []string{"web"}, Term: 1}}, false, lost},
		"with a volume":              {"db", "n2", []fsm.Command{down}, false, probed},
		"forgotten, node up":         {"old", "n2", nil, false, nil},
		"forgotten, node down":       {"old", "n2", []fsm.Command{down}, false, probed},
		"forgotten with its node":    {"old", "n9", nil, false, &loss.Suspicion{}},
		"unknown to an empty state":  {"old", "n9", nil, true, nil},
	} {
		cluster := fsmtest.New()
		cluster.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		cluster.Node(fsm.Node{Name: "n1"})
		cluster.Node(fsm.Node{Name: "n2", API: nodeAddress})
		cluster.Group("web", &fsm.Service{})
		cluster.Run("web", "web", "n2", fsmtest.Address, fsm.Healthy)
		cluster.VolumeGroup("db")
		cluster.RunOnVolumes("db", "db", "n2")
		for _, command := range c.commands {
			cluster.Must(command)
		}
		cluster.Unconfirmed.Store(c.isUnconfirmed)

		got, isSuspect := loss.Suspect(cluster, c.instance, c.node)
		if isSuspect != (c.want != nil) || (isSuspect && got != *c.want) {
			t.Errorf("%s: got %+v (%t), want %+v", name, got, isSuspect, c.want)
		}
	}
}

func accepting(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l.Addr().String()
}

func TestConfirm(t *testing.T) {
	open, closed, off := accepting(t), harness.FreeAddr(t), harness.SilentAddr(t)
	_, port, _ := net.SplitHostPort(off)
	offAbroad := "0.0.0.0:" + port // reaches that listener, and is no loopback address

	for name, c := range map[string]struct {
		suspicion loss.Suspicion
		instance  string
		mustReset bool
	}{
		"lost, although it reacts":       {loss.Suspicion{IsLost: true}, open, true},
		"the machine is off":             {loss.Suspicion{NodeAddress: off}, off, true},
		"only the agent is dead":         {loss.Suspicion{NodeAddress: closed}, off, false},
		"the node has returned":          {loss.Suspicion{NodeAddress: open}, off, false},
		"only the instance reacts":       {loss.Suspicion{NodeAddress: off}, open, false},
		"the instance no longer listens": {loss.Suspicion{NodeAddress: off}, closed, false},
		"a removed node that is off":     {loss.Suspicion{}, off, true},
		"a removed node that runs":       {loss.Suspicion{}, open, false},
		"a node that names loopback":     {loss.Suspicion{NodeAddress: open}, offAbroad, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checker := loss.Checker{}
			if c.mustReset { // the others must see a reaction, however busy the machine is
				checker.Patience = 100 * time.Millisecond
			}
			defer checker.Close()

			if _, mustReset := checker.Confirm(t.Context(), c.suspicion, c.instance); mustReset != c.mustReset {
				t.Errorf("got %t", mustReset)
			}
		})
	}
}

func TestInterruptedProbeResetsNothing(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	if _, mustReset := new(loss.Checker).Confirm(ctx, loss.Suspicion{}, harness.SilentAddr(t)); mustReset {
		t.Error("a probe that was not made counts as silence")
	}
}
