//go:build linux

package e2e_test

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const (
	floodFiles   = 4096
	floodClients = 10_000
)

// TestFlood opens more idle connections to the leader's traffic port than the node may have open
// files. Its API takes new connections all the same, and it stays the leader. The test prints
// how long the API takes with and without the flood, in turns.
func TestFlood(t *testing.T) {
	full(t)
	var own syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &own))
	tier.RequireProgram(t, "prlimit")
	if own.Cur < floodClients+1000 {
		t.Skipf("needs a limit of %d open files", floodClients+1000)
	}
	f := newFleet(t, 3)
	for _, n := range f.nodes {
		n.under = []string{"prlimit", fmt.Sprintf("--nofile=%d", floodFiles)}
	}
	f.startAll()
	f.whole()
	n := f.leader()
	elections := f.gains()
	var quiet, flooded []time.Duration
	for range repeats(1, 15) {
		quiet = append(quiet, n.latencies()...)
		n.flood(func() {
			flooded = append(flooded, n.latencies()...)
			mustPut(t, n.cli(), "flooded", "1", client.Once())
		})
	}
	if more := f.gains() - elections; more > 0 {
		t.Errorf("%.0f leaders were elected meanwhile", more)
	}
	p99 := func(list []time.Duration) time.Duration { return slices.Sorted(slices.Values(list))[len(list)*99/100] }
	t.Logf("p99 of %d requests: quiet %s, flooded %s: %.2f ×",
		len(quiet), p99(quiet), p99(flooded), float64(p99(flooded))/float64(p99(quiet)))
}

// latencies times strong reads. Each has a new connection, for which the node needs a descriptor.
func (n *node) latencies() (list []time.Duration) {
	for range rounds(200, 500) {
		n.http.CloseIdleConnections()
		ctx, cancel := n.ctx(settleDeadline)
		began := time.Now()
		_, err := n.cli().ListTemplates(ctx, client.Once(), client.WithConsistency(client.Strong))
		list = append(list, time.Since(began))
		cancel()
		must(n.f.t, err)
	}
	return list
}

// flood runs a function while idle clients fill the node's traffic port.
func (n *node) flood(meanwhile func()) {
	t := n.f.t
	read := func(series string) (value float64) {
		eventually(t, settleDeadline, "an answer of the API", func() (err error) {
			value, err = n.metric("paceline_proxy_" + series)
			return err
		})
		return value
	}
	await := func(series string, want float64) {
		eventually(t, settleDeadline, series, func() error {
			if got := read(series); got != want {
				return fmt.Errorf("%.0f, want %.0f", got, want)
			}
			return nil
		})
	}
	before := read("accepted_total")
	defer await("connections", 0)
	for k := 1; k <= floodClients; k++ {
		// Many addresses, because a single one gets only a share of the places.
		from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 63, 0, byte(1+k%250))}, Timeout: settleDeadline}
		conn, err := from.Dial("tcp", n.traffic())
		must(t, err)
		defer conn.Close()                        //nolint:errcheck // it was idle
		must(t, conn.(*net.TCPConn).SetLinger(0)) // its port is free at once
		if k%500 == 0 {
			await("accepted_total", before+float64(k)) // the kernel's queue must not overflow
		}
	}
	meanwhile()
	if held := read("connections"); held < floodFiles/4 {
		t.Errorf("the node holds only %.0f clients: the flood has ended too early", held)
	}
}

// A Redis port must reach its limit, and evict, before the node runs out of descriptors.
func TestRedisLimitFollowsOpenFiles(t *testing.T) {
	t.Parallel()
	inCI(t)
	tier.RequireProgram(t, "prlimit")

	f := newFleet(t, 1)
	n := f.nodes[0]
	addr := n.ip + ":7705"
	n.under = []string{"prlimit", "--nofile=1024"}
	n.flags = []string{"--redis-addr", addr}
	f.startAll()
	f.whole()

	conn, err := net.DialTimeout("tcp", addr, settleDeadline)
	must(t, err)
	defer conn.Close() //nolint:errcheck // it has been read
	must(t, conn.SetDeadline(time.Now().Add(settleDeadline)))
	_, err = io.WriteString(conn, "CONFIG GET maxclients\r\nQUIT\r\n")
	must(t, err)

	got, err := io.ReadAll(conn)
	must(t, err)
	if !strings.Contains(string(got), "\r\n85\r\n") {
		t.Errorf("got %q, want a limit of 85", got)
	}
}
