//go:build linux

package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// says is the check that a status has a problem with a text.
func says(code, text string) func(*client.Status) error {
	return func(st *client.Status) error {
		if !slices.ContainsFunc(st.Problems, func(p client.StatusProblem) bool { return p.Code == code && strings.Contains(p.Message, text) }) {
			return fmt.Errorf("%s does not say %q; it reports %+v", st.Node, text, st.Problems)
		}
		return nil
	}
}

// writeAllShards writes keys of nearly all shards at a node, all at once, and each only once.
func writeAllShards(n *node, value []byte) error {
	errs := make([]error, 24)
	var wg sync.WaitGroup
	for k := range errs {
		wg.Go(func() {
			ctx, cancel := n.ctx(attemptDeadline)
			defer cancel()
			_, errs[k] = n.cli().PutKey(ctx, "orders", fmt.Sprint(n.name, "-", k), value, 0, client.Once())
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// TestFollowersCutApart breaks the link between two followers. Key writes succeed at every node, and every node names the link.
func TestFollowersCutApart(t *testing.T) {
	t.Parallel()
	inCI(t)
	peerPort := []string{"-p", "tcp", "--dport", "7701"}
	large := []string{"-m", "length", "--length", "1300:65535"}

	for k, c := range []struct {
		name, code string
		cut        func(w *network, a, b *node)
	}{
		{"peer port", "peer_port_blocked", func(w *network, a, b *node) {
			w.drop(a, b, peerPort...)
			w.drop(b, a, peerPort...)
		}},
		{"one direction", "peer_port_blocked", func(w *network, a, b *node) { w.drop(a, b, peerPort...) }},
		{"all packets", "peer_port_blocked", (*network).cut},
		{"large packets", "large_packets_lost", func(w *network, a, b *node) {
			w.drop(a, b, large...)
			w.drop(b, a, large...)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if k > 0 {
				full(t)
			}
			f, w := cutFleet(t, 3)
			f.keyspace(fsm.Keyspace{Name: "orders", Shards: 8})
			leader := f.leader()
			followers := f.others(leader)
			a, b := followers[0], followers[1]

			value := bytes.Repeat([]byte("v"), 4000)
			writeEverywhere := func() error {
				if st, err := leader.status(); err == nil && st.Leader != leader.name { // a busy machine has cost it the lead
					ctx, cancel := leader.ctx(attemptDeadline)
					defer cancel()
					_, _ = leader.cli().TransferLeadership(ctx, leader.name)
				}

				errs := make([]error, len(f.nodes))
				var wg sync.WaitGroup
				for k, n := range f.nodes {
					wg.Go(func() { errs[k] = writeAllShards(n, value) })
				}
				wg.Wait()
				return errors.Join(errs...)
			}
			eventually(t, settleDeadline, "writes before the cut", writeEverywhere)

			c.cut(w, a, b)
			began := time.Now()
			eventually(t, settleDeadline, "writes at every node", writeEverywhere)
			t.Logf("all writes succeed at every node %.1f s after the cut", time.Since(began).Seconds())

			if isFull() {
				awaitStatus(t, "named", namedWithin, f.nodes, says(c.code, fmt.Sprintf("%s cannot reach %s on port 7701", a.name, b.name)))
				eventually(t, settleDeadline, "writes while the cut lasts", writeEverywhere)
				w.join(a, b)
				statusClears(t, f.nodes)
			}
		})
	}
}

// TestLargePacketsOfOneNodeAreLost drops only its outgoing ones. It alone can find that out, and its report is a large packet.
func TestLargePacketsOfOneNodeAreLost(t *testing.T) {
	t.Parallel()
	full(t)
	f, w := cutFleet(t, 3)
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 8})
	sender := f.leader()
	others := f.others(sender)

	for _, n := range others {
		w.drop(sender, n, "-m", "length", "--length", "1300:65535")
	}
	eventually(t, settleDeadline+namedWithin, "the link in every status", func() error {
		_ = writeAllShards(sender, bytes.Repeat([]byte("v"), 4000)) // a link is probed only while traffic fails on it
		return statusHolds(f.nodes, says("large_packets_lost", sender.name+" cannot reach"))
	})

	w.join(others...)
	statusClears(t, f.nodes)
}

func TestInstancePortsBlocked(t *testing.T) {
	t.Parallel()
	full(t)
	f, w := cutFleet(t, 3)
	services(t, f)
	from, to := f.nodes[0], f.nodes[1]

	w.drop(from, to, "-p", "tcp", "--dport", "20000:32767")
	for range 60 { // enough for the balancer to choose an instance there
		visit(from, "web", new(string))
	}
	awaitStatus(t, "named", namedWithin, f.nodes, says("instance_port_blocked", "n1 cannot reach instances on n2"))

	w.join(to)
	statusClears(t, f.nodes)
}

// TestInterfaceComesUpLate restarts a member that has only a public interface, which leads nowhere.
func TestInterfaceComesUpLate(t *testing.T) {
	t.Parallel()
	full(t)
	const public = "203.0.113.3"
	f, w := cutFleet(t, 3)
	n, private := f.nodes[2], w.prefix+"v2"
	ip := func(args ...string) { w.do(append([]string{"ip", "-n", n.ns}, args...)...) }

	ip("link", "add", "public", "type", "veth", "peer", "name", "nowhere")
	ip("link", "set", "nowhere", "up")
	ip("link", "set", "public", "up")
	ip("addr", "add", public+"/24", "dev", "public")
	ip("route", "replace", "default", "via", "203.0.113.1")

	n.term()
	n.flags = []string{"--bind", "0.0.0.0", "--advertise", "auto"}
	n.start()
	f.whole()
	eventually(t, settleDeadline, "the recorded address", func() error { return syscall.Access(n.dir+"/address", syscall.F_OK) })

	for _, awaited := range []string{"waiting for the network interface", public} {
		n.term()
		ip("link", "set", private, "down")
		n.start()
		eventually(t, 2*settleDeadline, "the start without the interface", func() error {
			if !strings.Contains(n.tail(10), awaited) {
				return fmt.Errorf("the log lacks %q", awaited)
			}
			return nil
		})

		ip("link", "set", private, "up")
		f.whole()
		row, err := f.any().GetNode(t.Context(), n.name)
		must(t, err)
		if !strings.HasPrefix(row.Traffic, n.ip+":") {
			t.Errorf("after %q, the node has registered %s", awaited, row.Traffic)
		}
	}
	n.says("the network interface has come up")
}
