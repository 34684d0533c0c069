//go:build linux

package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// TestAbsentAgent takes away the agent of a group's only instance, which needs 12 s to start. No request at another node may fail.
func TestAbsentAgent(t *testing.T) {
	full(t)
	needs(t, python)
	const defaultGrace = 2 * time.Minute

	for _, away := range []time.Duration{10 * time.Second, 45 * time.Second, 300 * time.Second} {
		for name, sig := range map[string]syscall.Signal{"stopped": syscall.SIGTERM, "killed": syscall.SIGKILL, "frozen": syscall.SIGSTOP} {
			t.Run(fmt.Sprint(name, "/", away), func(t *testing.T) {
				t.Parallel()
				f := running(t, 3, "--allow", python)
				n := f.deploySlowStarter()
				before := f.ids("web")

				f.withoutFailures(f.others(n), getOK("/"), func() {
					n.stayAway(sig, away)
					f.whole()
					f.converged("web")
				})

				isKept := slices.Equal(f.ids("web"), before)
				switch {
				case away > defaultGrace && isKept:
					t.Error("the instance was not replaced")
				case away < defaultGrace && sig == syscall.SIGTERM && !isKept:
					t.Error("the instance was replaced within the grace")
				}
				f.twins()
			})
		}
	}
}

// deploySlowStarter deploys the group web, and returns the node of its instance. With next to no queue, a request fails
// if the group has no instance for a moment.
func (f *fleet) deploySlowStarter() *node {
	f.t.Helper()
	program := strings.Replace(slowStarter, "sleep(5)", "sleep(12)", 1)
	name := f.deployPython("web", program, "--route", "--check-http", "/", "--check-timeout", "5s", "--check-grace", "2m")

	g, err := f.any().GetGroup(f.t.Context(), "web")
	must(f.t, err)
	g.Service.Timeouts.Queue = fsm.Duration(10 * time.Millisecond)
	_, err = f.any().PutGroup(f.t.Context(), *g)
	must(f.t, err)

	return f.nodes[slices.IndexFunc(f.nodes, func(n *node) bool { return n.name == name })]
}

// stayAway ends or freezes a node's agent, and brings it back after a time.
func (n *node) stayAway(sig syscall.Signal, away time.Duration) {
	n.f.t.Helper()
	if sig == syscall.SIGSTOP {
		n.signal(sig)
		time.Sleep(away) //archtest:ok the length of the fault
		n.signal(syscall.SIGCONT)
		return
	}

	n.stop(sig)
	time.Sleep(away) //archtest:ok the length of the fault
	n.start()
}

// TestInstanceOutlivesItsAgent is the short form: the instance serves until its replacement does.
func TestInstanceOutlivesItsAgent(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := running(t, 3)
	group(t, f, "web", 1, 1, steady())

	for range 3 { // on a busy machine, no probe may end before the node is marked down
		old := f.active("web")[0]
		n := f.nodes[slices.IndexFunc(f.nodes, func(n *node) bool { return n.name == old.Node })]

		n.kill()
		f.awaitNodeState(n, fsm.NodeStateDown)
		f.vacated("web", n)

		row, err := f.client(f.others(n)...).GetNode(t.Context(), n.name, client.WithConsistency(client.Strong))
		must(t, err)
		if slices.Contains(row.Responding, old.ID) {
			return
		}

		n.start()
		f.whole()
		f.converged("web")
	}
	t.Error("the leader has never found the instance responding")
}
