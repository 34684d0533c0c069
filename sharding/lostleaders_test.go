package sharding_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

// probed is a cluster whose store n1 can hang or die.
type probed struct {
	*fsmtest.Cluster
	mu           sync.Mutex
	probes       int
	hangs, isOff bool
	isHeard      bool
	isClosed     bool   // n1 says so, if it does not serve
	alsoHangs    string // another store
}

func (p *probed) Probe(_ context.Context, node string) (serves, isClosed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.probes++
	serves = node != "n1" || (!p.hangs && !p.isOff)
	return serves && node != p.alsoHangs, !serves && p.isClosed
}

func (p *probed) Disconnected(node string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return node == "n1" && p.isOff
}

func (p *probed) HeardWithin(string, time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isHeard
}

func (*probed) IsChecked(context.Context, string) bool          { return true }
func (*probed) StreamEnded() <-chan struct{}                    { return nil }
func (*probed) RefusesConnections(context.Context, string) bool { return false }

// run lets virtual time pass with n1 in a condition, and returns the probes in that time.
func (p *probed) run(d time.Duration, hangs, isOff bool) int {
	p.mu.Lock()
	p.hangs, p.isOff, p.probes = hangs, isOff, 0
	p.mu.Unlock()

	synctest.Sleep(d)

	p.mu.Lock()
	defer p.mu.Unlock()
	return p.probes
}

func (p *probed) firstLeads() bool {
	store, _ := p.State().StoreOn("n1")
	return slices.ContainsFunc(p.State().ReplicasOf("orders"), func(r fsm.Replicas) bool { return r.Leader == store.Number })
}

func startProbing(t *testing.T, nodes int) *probed { return startProbingWith(t, nodes, false) }

// startProbingWith probes for a second. If n1 hangs, it does so from the first probe.
func startProbingWith(t *testing.T, nodes int, hangs bool) *probed {
	p := &probed{Cluster: fsmtest.New(), hangs: hangs}
	p.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	for n := range nodes {
		name := fmt.Sprint("n", n+1)
		p.Must(
			fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1, Drivers: []string{"process"}}},
			fsm.AttachStore{Node: name, Incarnation: 1, Store: "store-" + name, Process: 1},
		)
	}

	p.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: 64}})
	orders, _ := p.State().Keyspaces.Get("orders")
	plans, _ := sharding.PlanReplicas(p.State(), orders, p.Now())
	p.Must(fsm.PlanReplicas{Term: fsmtest.Term, Keyspace: "orders", Plans: plans})

	job := sharding.NewCoordinator(p, slog.New(slog.DiscardHandler)).ReplaceLostLeaders(p, p)
	go func() { _ = job(t.Context(), fsmtest.Term) }()
	p.run(1050*time.Millisecond, hangs, false)
	if !p.firstLeads() {
		t.Fatal("n1 leads no shard")
	}
	return p
}

func TestProbesDoNotGrowWithTheCluster(t *testing.T) {
	for nodes, want := range map[int]int{3: 30, 8: 80, 50: 80} {
		synctest.Test(t, func(t *testing.T) {
			if got := startProbing(t, nodes).run(time.Second, false, false); got != want {
				t.Errorf("%d nodes: %d probes in a second, want %d", nodes, got, want)
			}
		})
	}
}

func TestLostLeadersAreReplaced(t *testing.T) {
	for name, tt := range map[string]struct {
		nodes          int
		wasLate, isOff bool
		after          time.Duration
		wantReplaced   bool
	}{
		"it dies":                              {50, false, true, 300 * time.Millisecond, true},
		"it dies on busy machines":             {50, true, true, 300 * time.Millisecond, true},
		"it hangs":                             {50, false, false, time.Second, true},
		"it is late again":                     {16, true, false, time.Second, false},
		"it hangs on busy machines":            {16, true, false, 2 * time.Second, true},
		"it is late again, in a small cluster": {3, true, false, 300 * time.Millisecond, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := startProbing(t, tt.nodes)
			if tt.wasLate {
				p.run(200*time.Millisecond, true, false)
				p.run(time.Second, false, false)
			}

			p.run(tt.after, !tt.isOff, tt.isOff)
			if isReplaced := !p.firstLeads(); isReplaced != tt.wantReplaced {
				t.Errorf("%s: replaced after %v: %t", name, tt.after, isReplaced)
			}
		})
	}
}

// Its successors may have failed with it.
func TestAllStoresAreAskedBeforeOneIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 50
		p := startProbing(t, nodes)

		most := 0
		for round := 0; round < 10 && p.firstLeads(); round++ {
			most = max(most, p.run(100*time.Millisecond, false, true))
		}
		if p.firstLeads() || most < nodes {
			t.Errorf("n1 still leads: %t; at most %d of %d stores were asked at once", p.firstLeads(), most, nodes)
		}
	})
}

func TestAStoreThatRespondsLateKeepsItsShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startProbing(t, 16)
		p.run(200*time.Millisecond, true, false)
		p.run(time.Second, false, false)

		p.mu.Lock()
		p.isHeard = true
		p.mu.Unlock()
		if p.run(9*time.Second, true, false); !p.firstLeads() {
			t.Error("a store whose node is heard has lost its shards")
		}
		if p.run(2*time.Second, true, false); p.firstLeads() {
			t.Error("a store that never serves keeps its shards")
		}
	})
}

func TestANewLeaderWaitsForItsHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startProbingWith(t, 16, true) // fails if n1 has lost its shards already
		if p.run(time.Second, true, false); p.firstLeads() {
			t.Error("a store that has never answered keeps its shards")
		}
	})
}

// startBusy returns a cluster whose leader has much patience.
func startBusy(t *testing.T, prepare func(*probed)) *probed {
	p := startProbing(t, 16)
	p.run(200*time.Millisecond, true, false)
	p.run(time.Second, false, false)

	p.mu.Lock()
	defer p.mu.Unlock()
	p.isHeard = true
	prepare(p)
	return p
}

func TestAClosedStoreGetsNoPatience(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startBusy(t, func(p *probed) { p.isClosed = true })
		if p.run(600*time.Millisecond, true, false); p.firstLeads() {
			t.Error("a store that says that it is closed keeps its shards")
		}
	})
}

func TestALateStoreIsNoSuccessor(t *testing.T) {
	for _, late := range []int{1, 2} { // one of them would be chosen
		synctest.Test(t, func(t *testing.T) {
			shard := 0
			p := startBusy(t, func(p *probed) {
				rows := p.State().ReplicasOf("orders")
				shard = slices.IndexFunc(rows, func(r fsm.Replicas) bool { return r.Target[0] == "n1" })
				p.alsoHangs = rows[shard].Target[late]
			})

			p.run(time.Second, false, true)
			row, _ := p.State().ReplicasAt("orders", shard)
			if leader := p.State().NodeWith(row.Leader); leader == "n1" || leader == p.alsoHangs {
				t.Errorf("%s leads", leader)
			}
		})
	}
}
