//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// fullNode is the first node of a fleet, which the keyspace "default" fills.
type fullNode struct {
	*node
	value string
	// depth is the length of a pipeline of the fill, and keys how many were accepted before the first refusal.
	depth, keys int
}

// set writes the keys with some numbers, and returns the responses. They expire, which the limit does not count.
func (n *fullNode) set(p *pipeline, count int, number func() int) (map[string]int, error) {
	for range count {
		p.add("SET", fmt.Sprintf("key:%08x", uint32(number())*2654435761), n.value, "EX", "86400") // in a scattered order
	}
	return p.flush()
}

func (n *fullNode) fill() {
	p := n.pipeline()
	for next := 0; next < 50_000_000; n.keys = next {
		responses, err := n.set(p, n.depth, func() int {
			next++
			return next - 1
		})
		must(n.f.t, err)
		if responses["-OOM"] > 0 {
			return
		}
	}
	n.f.t.Fatal("no write was refused")
}

// underLoad runs a step while keys are overwritten all over the full keyspace, and a small one grows. Its writes must succeed.
func (n *fullNode) underLoad(step string, through *node, run func()) {
	t := n.f.t
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	stop := func() {
		cancel()
		wg.Wait()
	}
	defer stop()

	p := through.pipeline()
	wg.Go(func() {
		repeat(ctx, 100*time.Millisecond, func(int) { _, _ = n.set(p, n.depth/20, func() int { return rand.IntN(n.keys) }) })
	})
	written := 0
	wg.Go(func() {
		repeat(ctx, 100*time.Millisecond, func(turn int) {
			_, err := through.cli().PutKey(ctx, "bank", fmt.Sprint(step, turn), []byte("100"), 0)
			switch {
			case err == nil:
				written++
			case strings.Contains(err.Error(), "memory limit"): // a change of leaders may fail a write for other reasons
				t.Errorf("%s: %v", step, err)
			}
		})
	})

	run()
	stop()
	if !n.runs() || written == 0 {
		t.Fatalf("%s: the node runs: %v, and the small keyspace has accepted %d writes", step, n.runs(), written)
	}
	n.logPeak(step)
}

func (n *fullNode) logPeak(step string) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.process.Pid()))
	must(n.f.t, err)
	n.f.t.Logf("after %s, the node holds %.0f of %.0f MiB in %d keys; %s", step, n.mebibytes("paceline_store_memory_bytes"),
		n.mebibytes("paceline_store_memory_limit_bytes"), n.keys, regexp.MustCompile(`VmHWM.*`).Find(status))
}

// TestFullNodeSurvives fills a node of 1 GiB, and then takes it through all that needs memory beside the keys.
func TestFullNodeSurvives(t *testing.T) {
	for name, c := range map[string]struct{ bytes, depth int }{"small": {100, 10_000}, "large": {100_000, 40}} {
		t.Run(name, func(t *testing.T) {
			full(t)
			needs(t)
			f := newFleet(t, 1, "--profile", "wan")
			n := &fullNode{node: f.nodes[0], value: strings.Repeat("x", c.bytes), depth: c.depth}
			n.limitMemory(1024)
			f.startAll()
			f.whole()
			f.keyspace(fsm.Keyspace{Name: "default", Shards: 16, Replicas: 1})
			f.keyspace(fsm.Keyspace{Name: "bank", Shards: 16, Replicas: 1})

			n.fill()
			n.logPeak("the fill")
			d := newDrill(f)
			d.run(f, nil, 1, "kv put default/more "+strings.Repeat("v", 100_000), "keyspace default takes")
			d.run(f, nil, 0, "keyspace list", "MEMORY", " MiB")
			eventually(t, settleDeadline, "the findings", func() error {
				out, _ := paceline(t.Context(), "-e", n.api(), "status")
				if !strings.Contains(out, "keyspace default takes the most") || !strings.Contains(out, "restore into this cluster would not fit") {
					return fmt.Errorf("status prints:\n%s", out)
				}
				return nil
			})

			d.run(f, nil, 0, "cluster recovery-key recovery.key")
			n.underLoad("a backup", n.node, func() { d.run(f, nil, 0, "backup save backup") })
			n.underLoad("a refused restore", n.node, func() {
				d.run(f, nil, 1, restoreLine+"backup --replace keyspace/default --replace keyspace/bank", "live data is unchanged")
			})

			n.kill()
			n.start()
			eventually(t, fillDeadline, "the restart", n.ready)
			n.logPeak("a restart")

			f.add("n2", "b").start()
			f.add("n3", "c").start()
			n.underLoad("copies to two nodes", n.node, func() {
				for _, joined := range f.nodes[1:] {
					eventually(t, fillDeadline, "the first moves", joined.ready)
				}
				for _, keyspace := range []string{"bank", "default"} {
					f.cli("keyspace", "update", keyspace, "--replicas", "3")
					n.awaitReplicas(keyspace)
				}
			})

			n.kill()
			n.underLoad("a restart and a copy of the missed writes", f.nodes[1], func() {
				eventually(t, settleDeadline, "a write without the node", func() error {
					_, err := f.nodes[1].cli().PutKey(t.Context(), "bank", "away", nil, 0)
					return err
				})
				n.start()
				eventually(t, fillDeadline, "the restart", n.ready)
				n.awaitReplicas("default")
			})
		})
	}
}

// awaitReplicas waits until three nodes have the shards of a keyspace. The full node may lack an eighth of them,
// because a replica that it has lost is not rebuilt above 90 % of its limit.
func (n *fullNode) awaitReplicas(keyspace string) {
	eventually(n.f.t, fillDeadline, "three replicas", func() error {
		if !n.runs() {
			n.f.t.Fatal("the node has died")
		}

		st, err := n.cli().KeyspaceStatus(n.f.t.Context(), keyspace)
		if err != nil {
			return err
		}
		replicas := 0
		for _, row := range st.Nodes {
			replicas += row.Replicas
		}
		if replicas < 3*st.Shards-st.Shards/8 {
			return fmt.Errorf("%d replicas are in sync", replicas)
		}
		return nil
	})
}
