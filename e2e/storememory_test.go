//go:build linux

package e2e_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// fillDeadline is how long filling the nodes may take on a busy machine.
const fillDeadline = 5 * time.Minute

// limitedFleet starts nodes whose processes cannot map more than 300 MiB.
func limitedFleet(t *testing.T, nodes int) *fleet {
	tier.RequireProgram(t, "prlimit")

	f := newFleet(t, nodes, "--profile", "wan") // the load must not cause an election
	for _, n := range f.nodes {
		n.under = []string{"prlimit", fmt.Sprint("--data=", 300<<20)}
	}
	f.startAll()
	f.whole()
	return f
}

// pipeline is a connection to a node's Redis port, for commands whose responses have one line.
type pipeline struct {
	conn net.Conn
	in   *bufio.Reader
	out  bytes.Buffer
	sent int
}

func (n *node) pipeline() *pipeline {
	conn, err := net.Dial("tcp", n.ip+":7705")
	must(n.f.t, err)
	n.f.t.Cleanup(func() { _ = conn.Close() })
	return &pipeline{conn: conn, in: bufio.NewReader(conn)}
}

func (p *pipeline) add(args ...string) {
	fmt.Fprintf(&p.out, "*%d\r\n", len(args))
	for _, a := range args {
		fmt.Fprintf(&p.out, "$%d\r\n%s\r\n", len(a), a)
	}
	p.sent++
}

// flush sends the commands, and counts their responses by the first word, such as +OK or -OOM.
func (p *pipeline) flush() (map[string]int, error) {
	_ = p.conn.SetDeadline(time.Now().Add(settleDeadline))
	if _, err := p.out.WriteTo(p.conn); err != nil {
		return nil, err
	}

	responses := map[string]int{}
	for ; p.sent > 0; p.sent-- {
		line, err := p.in.ReadString('\n')
		if err != nil {
			return nil, err
		}
		responses[strings.Fields(line)[0]]++
	}
	return responses, nil
}

// endlessWriters set new keys through every node, whatever the responses are.
type endlessWriters struct {
	accepted, refused atomic.Int64
	stop              func()
}

func (f *fleet) writeEndlessly(value string, depth int) *endlessWriters {
	ctx, cancel := context.WithCancel(f.t.Context())
	var wg sync.WaitGroup
	w := &endlessWriters{stop: func() {
		cancel()
		wg.Wait()
	}}
	f.t.Cleanup(w.stop)

	for _, n := range f.nodes {
		p := n.pipeline()
		wg.Go(func() {
			for batch := 0; async.Sleep(ctx, time.Millisecond); batch++ {
				for i := range depth {
					p.add("SET", fmt.Sprintf("%s:%d:%d", n.name, batch, i), value)
				}

				responses, err := p.flush()
				if err != nil {
					f.t.Errorf("writing to %s: %v", n.name, err)
					return
				}
				w.accepted.Add(int64(responses["+OK"]))
				w.refused.Add(int64(responses["-OOM"]))
			}
		})
	}
	return w
}

// awaitCount waits until a counter has reached a number, and fails at once if a node dies.
func (f *fleet) awaitCount(what string, counter *atomic.Int64, want int64) {
	f.t.Helper()
	eventually(f.t, fillDeadline, what, func() error {
		if len(alive(f.nodes)) < len(f.nodes) {
			f.t.Fatalf("a node has died while waiting for %s", what)
		}
		if got := counter.Load(); got < want {
			return fmt.Errorf("%d of %d", got, want)
		}
		return nil
	})
}

// requestEndlessly sends requests through the proxies of all nodes, and counts them. Each must succeed.
func (f *fleet) requestEndlessly() (served *atomic.Int64, stop func()) {
	f.cli("deploy", "web", "--command", "@sample", "--cpu", "0.1", "--check-http", "/healthz", "--host", "web.test")
	for _, n := range f.nodes {
		eventually(f.t, settleDeadline, "a route", func() error { return n.request(f.t.Context(), "web.test", "/") })
	}

	served = &atomic.Int64{}
	ctx, cancel := context.WithCancel(f.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		repeat(ctx, 20*time.Millisecond, func(turn int) {
			err := f.nodes[turn%len(f.nodes)].request(ctx, "web.test", "/")
			if err != nil && ctx.Err() == nil {
				f.t.Errorf("a proxied request failed: %v", err)
			}
			served.Add(1)
		})
	})

	stop = func() {
		cancel()
		wg.Wait()
	}
	f.t.Cleanup(stop)
	return served, stop
}

func (n *node) mebibytes(metric string) float64 {
	n.f.t.Helper()
	bytes, err := n.metric(metric)
	must(n.f.t, err)
	return bytes / (1 << 20)
}

// TestMemoryLimit has writers that never stop fill nodes that die beyond 300 MiB. The writers get errors, and all else goes on.
func TestMemoryLimit(t *testing.T) {
	for _, c := range []struct {
		name         string
		keyspace     fsm.Keyspace
		bytes, depth int
	}{
		{"large", fsm.Keyspace{}, 1_000_000, 1},
		{"small", fsm.Keyspace{}, 10, 1000},
		{"large-in-memory", fsm.Keyspace{InMemory: true}, 1_000_000, 1},
		{"large-multi", fsm.Keyspace{Replication: fsm.Multi}, 1_000_000, 1},
		{"small-multi", fsm.Keyspace{Replication: fsm.Multi}, 10, 1000},
	} {
		t.Run(c.name, func(t *testing.T) {
			inCI(t)
			if c.name != "large" {
				full(t)
			}

			f := limitedFleet(t, 3)
			c.keyspace.Name, c.keyspace.Shards = "default", 64
			f.keyspace(c.keyspace)
			_, err := f.any().PutKey(t.Context(), "default", "first", []byte("kept"), 0)
			must(t, err)

			served, stopRequests := f.requestEndlessly()
			writers := f.writeEndlessly(strings.Repeat("x", c.bytes), c.depth)
			f.awaitCount("refused writes", &writers.refused, int64(c.depth*rounds(100, 500)))
			f.awaitCount("proxied requests", served, served.Load()+20)
			writers.stop()
			stopRequests()

			n := f.nodes[0]
			t.Logf("%d writes were accepted and %d refused; n1 holds %.0f of %.0f MiB, and Go has mapped %.0f MiB", writers.accepted.Load(), writers.refused.Load(),
				n.mebibytes("paceline_store_memory_bytes"), n.mebibytes("paceline_store_memory_limit_bytes"), n.mebibytes("go_memstats_sys_bytes"))
			f.wantFull()

			if isFull() {
				f.killAll()
				f.startAll()
				f.whole()
				f.settled("default", 3)
			}
			f.wantWritableAfterFlush()
		})
	}
}

// wantFull checks what users see of nodes at their limit.
func (f *fleet) wantFull() {
	t := f.t
	eventually(t, settleDeadline, "507 and memory_full", func() error {
		_, err := f.any().PutKey(t.Context(), "default", fmt.Sprint(time.Now().UnixNano()), make([]byte, 100_000), 0)
		if client.CodeOf(err) != fsm.OutOfMemory || problem(t, err).Status != 507 {
			return fmt.Errorf("a write: %v", err)
		}

		st, err := f.any().Status(t.Context())
		if err == nil && !slices.ContainsFunc(st.Problems, func(p client.StatusProblem) bool { return p.Code == "memory_full" }) {
			return fmt.Errorf("the problems are %v", st.Problems)
		}
		return err
	})

	value, _, err := f.any().GetKey(t.Context(), "default", "first")
	if err != nil || string(value) != "kept" {
		t.Errorf("a read at the limit: %q, %v", value, err)
	}

	out, _ := paceline(t.Context(), "-e", f.nodes[0].api(), "keyspace", "status", "default")
	if !strings.Contains(out, "refused for lack of memory") || !strings.Contains(out, " MiB of ") {
		t.Errorf("keyspace status prints:\n%s", out)
	}
}

func (f *fleet) wantWritableAfterFlush() {
	p := f.nodes[0].pipeline()
	eventually(f.t, fillDeadline, "a write after FLUSHDB", func() error {
		p.add("FLUSHDB")
		p.add("SET", "again", strings.Repeat("x", 1_000_000))
		responses, err := p.flush()
		must(f.t, err)

		if responses["+OK"] != 2 {
			return fmt.Errorf("%v", responses)
		}
		return nil
	})
}

// TestShortLivedKeysLeaveMemory writes more short-lived keys than would fit if they stayed. The heap stops growing, and falls
// back when the stream ends.
func TestShortLivedKeysLeaveMemory(t *testing.T) {
	for name, k := range map[string]fsm.Keyspace{"disk": {}, "memory": {InMemory: true}, "multi": {Replication: fsm.Multi}} {
		t.Run(name, func(t *testing.T) {
			full(t)
			f := limitedFleet(t, 3)
			k.Name, k.Shards = "default", 64
			f.keyspace(k)

			// At most 10,000 keys a second, so that a slower machine holds fewer at a time.
			const periods, batches, depth = 4, 300, 1000
			var peaks [periods]float64
			p := f.nodes[0].pipeline()
			for batch := range periods * batches {
				for i := range depth {
					p.add("SET", fmt.Sprintf("idempotency:order:%d:%d", batch, i), "1", "EX", "1")
				}

				responses, err := p.flush()
				must(t, err)
				if responses["-OOM"] > 0 {
					t.Fatalf("batch %d: %v", batch, responses)
				}

				peaks[batch/batches] = max(peaks[batch/batches], f.nodes[batch%3].mebibytes("go_memstats_heap_alloc_bytes"))
				async.Sleep(t.Context(), 100*time.Millisecond)
			}

			t.Logf("the highest heap during each %d keys: %.0f MiB", batches*depth, peaks)
			if max(peaks[2], peaks[3]) > 1.5*max(peaks[0], peaks[1]) {
				t.Error("the heap keeps growing")
			}

			for _, n := range f.nodes {
				eventually(t, fillDeadline, "an empty store", func() error {
					if held, heap := n.mebibytes("paceline_store_memory_bytes"), n.mebibytes("go_memstats_heap_alloc_bytes"); held > 0 || heap > 30 {
						return fmt.Errorf("%s holds %.1f MiB, and its heap has %.0f MiB", n.name, held, heap)
					}
					return nil
				})
			}
		})
	}
}
