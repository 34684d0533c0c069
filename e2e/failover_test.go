//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"net/http/httptrace"
	"sync"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// repeats is how often a fault is repeated. PACELINE_SEEDS shortens the long form, but not below the usual one.
func repeats(usually, full int) int { return max(usually, tier.Seeds(usually, usually, full)) }

// rounds is a size that differs in the long form.
func rounds(usually, full int) int {
	if isFull() {
		return full
	}
	return usually
}

// TestKillLeader kills the leader's process again and again under load.
// Clients of the living nodes must notice nothing but a delay.
func TestKillLeader(t *testing.T) {
	smoke(t)
	f := running(t, 3)
	l := begin(t, f)
	for round := range repeats(3, 30) {
		l.goesOn(20)
		leader := f.leader()
		l.hit(leader)
		leader.kill()
		l.goesOn(40)
		if holdsFault(round) {
			statusNames(t, f.others(leader), absent(leader))
		}
		leader.start()
		f.whole()
		l.heal(leader)
	}
	l.finish(true)
	statusClears(t, f.nodes)
}

// TestTermLeader stops the leader in order: it hands over, answers what it has
// accepted, and ends well.
func TestTermLeader(t *testing.T) {
	inCI(t)
	f := running(t, 3)
	l := begin(t, f)
	for range repeats(1, 30) {
		l.goesOn(20)
		leader := f.leader()
		l.leave(leader)
		leader.signal(syscall.SIGTERM)
		f.leaderAmong(f.others(leader)...)
		if code := leader.gone(); code != 0 {
			t.Errorf("%s ended with status %d after SIGTERM", leader.name, code)
		}
		l.goesOn(20)
		leader.start()
		f.whole()
		l.heal(leader)
	}
	l.finish(true)
}

// TestPausedLeader freezes the leader. The others go on without it, and when
// it wakes up it must not answer a strong read from what it then knows.
func TestPausedLeader(t *testing.T) {
	inCI(t)
	f := running(t, 3)
	l := begin(t, f)
	answered := 0
	for round := range repeats(3, 30) {
		l.goesOn(20)
		old := f.leader()
		key := fmt.Sprintf("pause-%d", round)
		mustPut(t, f.any(), key, "before")
		l.hit(old)
		old.signal(syscall.SIGSTOP)
		l.goesOn(20)
		f.leaderAmong(f.others(old)...)
		mustPut(t, f.client(f.others(old)...), key, "after")
		if holdsFault(round) {
			statusNames(t, f.others(old), absent(old))
		}
		answered += l.noStaleReads(old, key)
		f.whole()
		l.heal(old)
	}
	if answered == 0 {
		t.Error("no strong read was answered by a node that woke up: the test has shown nothing")
	}
	l.finish(true)
	statusClears(t, f.nodes)
}

// noStaleReads sends strong reads to a frozen node, wakes it up, and counts
// the answers, which must all have the value written while it slept.
func (l *load) noStaleReads(old *node, key string) (answered int) {
	l.t.Helper()
	const readers, each = 8, 25
	var mu sync.Mutex
	var wg sync.WaitGroup
	sent := make(chan struct{}, 2*readers*each)
	wrote := func(httptrace.WroteRequestInfo) {
		select {
		case sent <- struct{}{}:
		default:
		}
	}
	for range readers {
		wg.Go(func() {
			for range each {
				ctx, cancel := context.WithTimeout(l.ctx, attemptDeadline)
				ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteRequest: wrote})
				tmpl, err := old.cli().GetTemplate(ctx, key, client.Once(), client.WithConsistency(client.Strong))
				cancel()
				if err != nil {
					continue
				}
				mu.Lock()
				if answered++; tmpl.Labels["v"] != "after" {
					l.t.Errorf("%s answered a strong read with %q after it woke up", old.name, tmpl.Labels["v"])
				}
				mu.Unlock()
			}
		})
	}
	for range readers {
		<-sent // one request of each reader waits in the sleeper's sockets
	}
	old.signal(syscall.SIGCONT)
	wg.Wait()
	return answered
}

// TestKillAll kills every node at the same moment, under load, and starts them
// again: nothing that was acknowledged may be missing.
func TestKillAll(t *testing.T) {
	inCI(t)
	f := running(t, 3)
	l := begin(t, f)
	for range repeats(1, 20) {
		l.goesOn(60)
		l.hit(f.nodes...)
		f.killAll()
		f.startAll()
		f.whole()
		l.heal(f.nodes...)
	}
	l.goesOn(20)
	l.finish(false)
	f.equalStates()
	statusClears(t, f.nodes)
}

// TestRollingRestart restarts one node after the other, as an upgrade does.
func TestRollingRestart(t *testing.T) {
	full(t)
	f := running(t, 3)
	l := begin(t, f)
	for _, n := range f.nodes {
		l.hit(n)
		n.term()
		l.goesOn(10)
		n.start()
		f.whole()
		l.heal(n)
	}
	l.finish(true)
}

// TestNewAddress brings one node back with its data at another address.
func TestNewAddress(t *testing.T) {
	full(t)
	f := running(t, 3)
	l := begin(t, f)
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		n := f.leader()
		l.hit(n)
		n.stop(sig)
		l.goesOn(10)
		n.ip = harness.FreeIP(t)
		n.start()
		f.whole()
		l.heal(n)
		l.goesOn(10)
	}
	l.finish(true)
}

// TestSwappedAddresses brings all nodes back, each at the address of another.
func TestSwappedAddresses(t *testing.T) {
	full(t)
	f := running(t, 3)
	l := begin(t, f)
	l.goesOn(20)
	for _, n := range f.nodes {
		l.hit(n)
		n.term()
	}
	f.nodes[0].ip, f.nodes[1].ip, f.nodes[2].ip = f.nodes[1].ip, f.nodes[2].ip, f.nodes[0].ip
	f.startAll()
	f.whole()
	l.heal(f.nodes...)
	l.goesOn(40)
	l.finish(false)
	f.equalStates()
}

// TestAllNewAddresses brings all nodes back at other addresses at once, as
// containers that were created again.
func TestAllNewAddresses(t *testing.T) {
	inCI(t)
	f := running(t, 3)
	l := begin(t, f)
	l.goesOn(30)
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		for _, n := range f.nodes {
			l.hit(n)
			n.signal(sig)
		}
		for _, n := range f.nodes {
			n.gone()
			n.ip = harness.FreeIP(t)
		}
		f.startAll()
		f.whole()
		l.heal(f.nodes...)
		l.goesOn(20)
	}
	l.finish(false)
	f.equalStates()
}
