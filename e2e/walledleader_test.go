//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// wall drops the new connections from some nodes to a node's peer port, as a firewall does that is switched on later.
func (w *network) wall(to *node, from ...*node) {
	w.t.Helper()
	for _, n := range from {
		w.drop(n, to, "-p", "tcp", "--dport", "7701", "--syn")
	}
}

// advisesNoRestart is the check that no finding about a node advises restarting it.
func advisesNoRestart(st *client.Status) error {
	for _, p := range slices.Concat(st.Problems, st.Warnings) {
		isAboutNode := p.Kind == client.ProblemNode || p.Kind == client.ProblemState
		if isAboutNode && strings.Contains(p.Hint, "restart it") {
			return fmt.Errorf("%s advises a restart: %+v", st.Node, p)
		}
	}
	return nil
}

// TestWalledLeaderGivesWay restarts both followers behind a firewall at the leader. Writes and turns succeed at both
// while the firewall stays, and the old leader leads again when it is gone.
func TestWalledLeaderGivesWay(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := startWiredKeys(t, "bank")
	f.cli("deploy", "bank", bankProgram, "--shard-key", "path:2", "--turns", "--min", "3", "--max", "3", "--bake", "100ms", "--watch", "0")
	f.keyspace(fsm.Keyspace{Name: "orders", Shards: 8})
	f.settled("bank-data", len(f.nodes))

	walled := f.leader()
	others := f.others(walled)
	f.network.wall(walled, others...)
	others[0].term()
	others[0].start()
	eventually(t, settleDeadline, "the first one follows again, so that Raft has no reason for an election", func() error {
		st, err := others[0].status()
		if err == nil && st.Leader == "" {
			return errors.New("it knows no leader")
		}
		return err
	})
	others[1].term()
	others[1].start()

	began := time.Now()
	ledger := newPaymentLedger(t, others)
	eventually(t, settleDeadline, "writes at both followers", func() error {
		if err := statusHolds(others, advisesNoRestart); err != nil && strings.Contains(err.Error(), "advises") {
			t.Error(err)
		}
		return errors.Join(writeAllShards(others[0], nil), writeAllShards(others[1], nil))
	})
	ledger.expectFailuresAt(others...)
	ledger.begin()
	ledger.awaitResponses(everyClient)
	ledger.audit()
	t.Logf("writes and turns have succeeded %.1f s after the second restart", time.Since(began).Seconds())

	if isFull() {
		awaitStatus(t, "named", namedWithin, f.nodes, says("peer_port_blocked", "cannot reach "+walled.name))
		must(t, statusHolds(f.nodes, advisesNoRestart))
	}

	f.network.join(walled)
	eventually(t, settleDeadline, "the old leader leads again", func() error {
		ctx, cancel := others[0].ctx(attemptDeadline)
		defer cancel()
		_, err := others[0].cli().TransferLeadership(ctx, walled.name)
		return err
	})
}

// TestLeaderStaysForOneWalledFollower restarts one follower behind a firewall at the leader. It was marked down
// meanwhile and cannot register, so no other node asks it for a report.
func TestLeaderStaysForOneWalledFollower(t *testing.T) {
	t.Parallel()
	full(t)
	f, network := cutFleet(t, 3)
	f.reachesNewestLevel()

	leader := f.leader()
	follower := f.others(leader)[0]
	network.wall(leader, follower)
	follower.term()
	awaitStatus(t, "down", namedWithin, f.others(follower), says("node_down", follower.name))
	follower.start()

	awaitStatus(t, "named", namedWithin, []*node{follower}, says("peer_port_blocked", "cannot reach "+leader.name))
	must(t, statusHolds(f.nodes, advisesNoRestart))
	if now := f.leader(); now != leader {
		t.Errorf("%s has replaced %s", now.name, leader.name)
	}
}
