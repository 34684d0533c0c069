package sharding

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/node/optional"
)

const (
	// probeEvery is how often stores are asked whether they serve, and maxMissed is how many answers in a row must
	// be missing before others lead their shards.
	probeEvery = 100 * time.Millisecond
	maxMissed  = 3
	// probesAtOnce is how many of the stores that seem to serve are asked each time. They take turns.
	probesAtOnce = 8

	// Where there are more stores than that, one that answers late shows that the machines are busy, and changing
	// leaders would add to their work. For patienceLasts, stores may then miss up to maxMissedWhenBusy answers.
	maxMissedWhenBusy = 15
	patienceLasts     = time.Minute
	// A node that was heard within lateLimit still responds, if too late for a probe. Its store may miss more.
	lateLimit          = 5 * time.Second
	maxMissedWhenHeard = 100
)

// Stores knows which stores take part.
type Stores interface {
	// Serves asks a node's store, and waits for the answer for a short time only.
	Serves(ctx context.Context, node string) bool
}

// ReplaceLostLeaders returns a job of the cluster's leader: it has another store lead each shard whose leader is gone or
// hangs.
func (c *Coordinator) ReplaceLostLeaders(stores Stores) func(ctx context.Context, term uint64) error {
	return func(ctx context.Context, term uint64) error {
		ctx = fsm.WithActor(ctx, "shards")
		p := &prober{stores: stores, missed: map[string]int{}, dropped: map[string]bool{}, unheard: map[string]bool{}}
		p.connections, _ = c.cluster.(optional.Connections)
		p.listener, _ = c.cluster.(optional.Listener)

		var settled *fsm.State // in which no shard needed another leader
		for async.Sleep(ctx, probeEvery) {
			s := c.cluster.State()
			if s.Replicas.Len() == 0 {
				continue
			}

			p.probe(ctx, s)
			if s == settled && p.allServe() {
				continue
			}

			settled = nil
			if !c.replaceLeaders(ctx, s, term, p) && p.allServe() {
				settled = s
			}
		}
		return nil
	}
}

// replaceLeaders appoints leaders in the place of those whose stores are not reached, and reports whether there were any.
func (c *Coordinator) replaceLeaders(ctx context.Context, s *fsm.State, term uint64, p *prober) (found bool) {
	checked := map[uint64]bool{}
	for _, k := range s.Keyspaces.All() {
		changes := replaceLeadersOf(s, k, c.cluster.Now(), p.reached, p.responds)
		if len(changes) == 0 {
			continue
		}

		found = true
		p.keepWitnesses(ctx, s, changes, checked)
		c.log.Info("changing shard leaders", "keyspace", k.Name, "shards", len(changes))
		if _, err := c.cluster.Propose(ctx, fsm.ChangeReplicas{Keyspace: k.Name, Term: term, Changes: changes}); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot change shard leaders", "keyspace", k.Name, "error", err)
		}
	}
	return found
}

// keepWitnesses leaves a lost leader in sync where its successor is unchecked. The successor's disk may have lost
// writes, and then the old leader must keep its replica. checked remembers the responses, by store.
func (p *prober) keepWitnesses(ctx context.Context, s *fsm.State, changes []fsm.ReplicaChange, checked map[uint64]bool) {
	stores, canTell := p.stores.(optional.StoreChecks)
	if !canTell {
		return
	}

	var successors []uint64
	for _, c := range changes {
		if _, isKnown := checked[c.Lead]; !isKnown && c.Drop != 0 {
			checked[c.Lead] = false
			successors = append(successors, c.Lead)
		}
	}

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, store := range successors {
		wg.Go(func() {
			isChecked := stores.IsChecked(ctx, s.NodeWith(store))

			mu.Lock()
			defer mu.Unlock()
			checked[store] = isChecked
		})
	}
	wg.Wait()

	for n, c := range changes {
		if !checked[c.Lead] {
			changes[n].Drop = 0
		}
	}
}

// prober asks stores whether they serve.
type prober struct {
	stores      Stores
	connections optional.Connections // may be nil
	listener    optional.Listener    // may be nil
	// missed counts, for each store that was asked, how often in a row it has not answered.
	missed map[string]int
	turn   int
	// lateAt is when a store that had kept its connections last answered after a miss.
	lateAt time.Time
	// dropped has the stores that have lost their connections, or said that they are closed, since their last answer.
	dropped map[string]bool
	// unheard has the stores that have never answered. A new leader's handshakes with many of them take turns.
	unheard map[string]bool
}

// reached reports whether a store may keep leading its shards.
func (p *prober) reached(node string) bool { return p.missed[node] < p.missesToLose(node) }

// responds reports whether a store has answered its last probe.
func (p *prober) responds(node string) bool { return p.missed[node] == 0 }

// missesToLose returns after how many missed answers a store is lost.
func (p *prober) missesToLose(node string) int {
	isBusy := len(p.missed) > probesAtOnce && (time.Since(p.lateAt) < patienceLasts || p.unheard[node])
	switch {
	case !isBusy || p.dropped[node]:
		return maxMissed
	case p.listener != nil && p.listener.HeardWithin(node, lateLimit):
		return maxMissedWhenHeard
	}
	return maxMissedWhenBusy
}

func (p *prober) isDisconnected(node string) bool {
	return p.connections != nil && p.connections.Disconnected(node)
}

// record notes whether a store has answered.
func (p *prober) record(node string, serves, isClosed bool) {
	if !serves {
		if _, wasAsked := p.missed[node]; !wasAsked {
			p.unheard[node] = true
		}
		p.missed[node]++
		p.dropped[node] = p.dropped[node] || isClosed || p.isDisconnected(node)
		return
	}

	if p.missed[node] > 0 && !p.dropped[node] {
		p.lateAt = time.Now()
	}
	p.missed[node] = 0
	delete(p.dropped, node)
	delete(p.unheard, node)
}

func (p *prober) allServe() bool {
	for _, count := range p.missed {
		if count > 0 {
			return false
		}
	}
	return true
}

// due returns the nodes to ask now: all that are new or in doubt, and the next few of the others.
func (p *prober) due(s *fsm.State) (nodes []string) {
	var serving []string
	hasStore := map[string]bool{}
	for _, st := range s.Stores.All() {
		if st.Node == "" {
			continue
		}

		hasStore[st.Node] = true
		count, wasAsked := p.missed[st.Node]
		if !wasAsked || count > 0 || p.isDisconnected(st.Node) {
			nodes = append(nodes, st.Node)
		} else {
			serving = append(serving, st.Node)
		}
	}
	maps.DeleteFunc(p.missed, func(node string, _ int) bool { return !hasStore[node] })
	maps.DeleteFunc(p.dropped, func(node string, _ bool) bool { return !hasStore[node] })
	maps.DeleteFunc(p.unheard, func(node string, _ bool) bool { return !hasStore[node] })

	// Its successors must not be stores that have failed with it, and wait for their turn.
	isNearlyLost := func(node string) bool { return p.missed[node] == p.missesToLose(node)-1 }
	if slices.ContainsFunc(nodes, isNearlyLost) {
		return append(nodes, serving...)
	}

	for range min(probesAtOnce, len(serving)) {
		p.turn = (p.turn + 1) % len(serving)
		nodes = append(nodes, serving[p.turn])
	}
	return nodes
}

// probe asks the stores that are due, all at once.
func (p *prober) probe(ctx context.Context, s *fsm.State) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, node := range p.due(s) {
		wg.Go(func() {
			serves, isClosed := p.ask(ctx, node)

			mu.Lock()
			defer mu.Unlock()
			p.record(node, serves, isClosed)
		})
	}
	wg.Wait()
}

func (p *prober) ask(ctx context.Context, node string) (serves, isClosed bool) {
	if stores, canTell := p.stores.(optional.StoreProber); canTell {
		return stores.Probe(ctx, node)
	}
	return p.stores.Serves(ctx, node), false
}
