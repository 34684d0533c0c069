package sharding

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// probeEvery is how often stores are asked whether they serve, and maxMissed is how many answers in a row must
	// be missing before others lead their shards.
	probeEvery = 100 * time.Millisecond
	maxMissed  = 3
	// lookForShardsEvery is the pause while no shards are stored. The node's other loops wake it that often anyway.
	lookForShardsEvery = 250 * time.Millisecond
	// probesAtOnce is how many of the stores that seem to serve are asked each time. They take turns.
	probesAtOnce = 8
	// overlapAfter is how long a probe may be open before the next one begins beside it.
	overlapAfter = 200 * time.Millisecond
	// Overlapping probes share a connection, which stalls for 1.4 s if a packet is lost three times. So a store may miss
	// moreWhenHeard further answers if its node was heard within heardLately.
	heardLately   = 500 * time.Millisecond
	moreWhenHeard = 3
	// maxRefused is how many connections in a row a node must refuse to count as dead.
	maxRefused = 2

	// A node is unreachable if its store has missed moreMissed further answers, and nothing else has come from it for minSilence.
	moreMissed = 2
	minSilence = 1400 * time.Millisecond

	// Where there are more stores than probesAtOnce, one that answers late shows that the machines are busy, and changing
	// leaders would add to their work. For patienceLasts, stores may then miss up to maxMissedWhenBusy answers.
	maxMissedWhenBusy = 15
	patienceLasts     = time.Minute
	// A node that was heard within lateLimit still responds, if too late for a probe. Its store may miss more.
	lateLimit          = 5 * time.Second
	maxMissedWhenHeard = 100
)

// probeResult is how a probe has ended.
type probeResult int

const (
	storeServes probeResult = iota
	storeClosed             // its node has responded
	nodeRefuses             // no process listens on its port
	noResponse
)

// probeRecord is what the probes of a store have shown since it last served.
type probeRecord struct {
	missed int
	// silent counts the misses since the store last responded that it is closed, and refused the last refusals in a row.
	silent, refused int
	// isDropped is set if the store has lost its connections, or has responded that it is closed.
	isDropped bool
	// isUnheard is set if the store has never served. A new leader's handshakes with many of them take turns.
	isUnheard bool
}

// prober asks stores whether they serve. See ADR 128.
type prober struct {
	stores Stores
	peers  Peers

	// records has each store that was asked, by its node.
	records map[string]probeRecord
	turn    int
	// lateAt is when a store that had kept its connections last answered after a miss.
	lateAt time.Time
	// wokenAt is when the end of a stream last began a round.
	wokenAt time.Time
	// mayBeCutOff is set while most other nodes are silent. The fault is then probably this node's.
	mayBeCutOff bool

	// aside has the open probes for which no round waits, by node; see askAbsent.
	aside  map[string]<-chan probeResult
	asking sync.WaitGroup
}

func newProber(stores Stores, peers Peers) *prober {
	return &prober{stores: stores, peers: peers, records: map[string]probeRecord{}, aside: map[string]<-chan probeResult{}}
}

// reached reports whether a store may keep leading its shards.
func (p *prober) reached(node string) bool { return p.records[node].missed < p.missesToLose(node) }

// responds reports whether a store has answered its last probe.
func (p *prober) responds(node string) bool { return p.records[node].missed == 0 }

// isSilent reports whether a store has missed its last probe, without responding that it is closed.
func (p *prober) isSilent(node string) bool { return p.records[node].silent > 0 }

// isUnreachable reports whether a node's process is dead, or has been silent for so long that its durable keys should move.
func (p *prober) isUnreachable(node string) bool {
	if p.records[node].refused >= maxRefused {
		return true
	}
	return p.isLongSilent(node) && !p.isHeard(node, minSilence) && !p.mayBeCutOff
}

// isLongSilent reports whether a store has missed enough probes for its node to be unreachable.
func (p *prober) isLongSilent(node string) bool {
	return p.records[node].silent >= p.missesToLose(node)+moreMissed
}

func (p *prober) isHeard(node string, within time.Duration) bool {
	return p.peers.HeardWithin(node, within)
}

func (p *prober) isLargeCluster() bool { return len(p.records) > probesAtOnce }

// missesToLose returns after how many missed answers a store is lost.
func (p *prober) missesToLose(node string) int {
	r := p.records[node]
	isBusy := p.isLargeCluster() && (time.Since(p.lateAt) < patienceLasts || r.isUnheard)
	switch {
	case r.refused > 0:
		return maxRefused
	case r.isDropped:
		return maxMissed
	case !p.isLargeCluster() && (p.mayBeCutOff || p.isHeard(node, heardLately)):
		return maxMissed + moreWhenHeard
	case !isBusy:
		return maxMissed
	case p.isHeard(node, lateLimit):
		return maxMissedWhenHeard
	}
	return maxMissedWhenBusy
}

func (p *prober) isDisconnected(node string) bool {
	return p.peers.Disconnected(node)
}

// record notes the result of a probe.
func (p *prober) record(node string, result probeResult) {
	r, wasAsked := p.records[node]
	if result == storeServes {
		if r.missed > 0 && !r.isDropped {
			p.lateAt = time.Now()
		}
		p.records[node] = probeRecord{}
		return
	}

	r.missed++
	r.silent++
	r.isUnheard = r.isUnheard || !wasAsked
	r.isDropped = r.isDropped || result != noResponse || p.isDisconnected(node)
	switch result {
	case storeClosed:
		r.silent, r.refused = 0, 0
	case nodeRefuses:
		r.refused++
	case noResponse:
		r.refused = 0
	}
	p.records[node] = r
}

func (p *prober) allServe() bool {
	for _, r := range p.records {
		if r.missed > 0 {
			return false
		}
	}
	return true
}

// due returns the nodes to ask now: all that are new or in doubt, and the next few of the others. It leaves out those that
// are being asked aside.
func (p *prober) due(s *fsm.State) (nodes []string) {
	var serving []string
	hasStore := map[string]bool{}
	for _, st := range s.Stores.All() {
		if st.Node == "" {
			continue
		}

		hasStore[st.Node] = true
		r, wasAsked := p.records[st.Node]
		switch {
		case p.aside[st.Node] != nil:
		case !wasAsked || r.missed > 0 || p.isDisconnected(st.Node):
			nodes = append(nodes, st.Node)
		default:
			serving = append(serving, st.Node)
		}
	}
	maps.DeleteFunc(p.records, func(node string, _ probeRecord) bool { return !hasStore[node] })

	// Its successors must not be stores that have failed with it, and wait for their turn.
	isNearlyLost := func(node string) bool {
		return p.records[node].missed == p.missesToLose(node)-1 || p.records[node].refused == maxRefused-1
	}
	if slices.ContainsFunc(nodes, isNearlyLost) {
		return append(nodes, serving...)
	}

	for range min(probesAtOnce, len(serving)) {
		p.turn = (p.turn + 1) % len(serving)
		nodes = append(nodes, serving[p.turn])
	}
	return nodes
}

// probe asks the stores that are due. If a node has begun to refuse connections, it asks again at once.
func (p *prober) probe(ctx context.Context, s *fsm.State) {
	p.recordAside()
	p.askAbsent(ctx, s)

	if hasNewRefusal := p.askAll(ctx, p.due(s)); hasNewRefusal {
		p.askAll(ctx, p.due(s))
	}

	p.mayBeCutOff = p.areMostSilent(s)
}

// askAbsent begins a probe of each store whose further silence would change nothing. No round waits for these probes,
// because their timeout would delay the failover of every other node.
func (p *prober) askAbsent(ctx context.Context, s *fsm.State) {
	for _, st := range s.Stores.All() {
		n, exists := s.Nodes.Get(st.Node)
		if !exists || p.aside[st.Node] != nil {
			continue
		}

		isDown := n.State == fsm.NodeStateDown
		if _, wasAsked := p.records[st.Node]; isDown && !wasAsked { // a new leader need not find that out again
			p.record(st.Node, noResponse)
		}

		if (isDown && p.isSilent(st.Node)) || p.isLongSilent(st.Node) {
			result := make(chan probeResult, 1)
			p.aside[st.Node] = result
			p.asking.Go(func() { result <- p.ask(ctx, st.Node) })
		}
	}
}

// recordAside records the results that have arrived for askAbsent.
func (p *prober) recordAside() {
	for node, ended := range p.aside {
		select {
		case result := <-ended:
			delete(p.aside, node)
			p.record(node, result)
		default:
		}
	}
}

// areMostSilent reports whether most of the other nodes neither respond nor refuse. Nodes that are down do not count.
func (p *prober) areMostSilent(s *fsm.State) bool {
	silent, others := 0, -1
	for node, r := range p.records {
		if n, exists := s.Nodes.Get(node); !exists || n.State == fsm.NodeStateDown {
			continue
		}

		others++
		if r.silent > 0 && r.refused == 0 {
			silent++
		}
	}
	return 2*silent > others
}

// askAll asks some stores at once, and records the results.
func (p *prober) askAll(ctx context.Context, nodes []string) (hasNewRefusal bool) {
	results := make([][]probeResult, len(nodes))
	var wg sync.WaitGroup
	for n, node := range nodes {
		most := 1
		if !p.isLargeCluster() && len(nodes) <= probesAtOnce {
			most = max(1, maxMissed-p.records[node].missed)
		}
		wg.Go(func() { results[n] = p.askOverlapping(ctx, node, most) })
	}
	wg.Wait()

	for n, node := range nodes {
		for _, result := range results[n] {
			p.record(node, result)
			hasNewRefusal = hasNewRefusal || (result == nodeRefuses && p.records[node].refused < maxRefused)
		}
	}
	return hasNewRefusal
}

// askOverlapping probes a store, and while that takes long, begins further probes beside it, up to most in all. It
// returns their results up to the first that is not silence.
func (p *prober) askOverlapping(ctx context.Context, node string, most int) (results []probeResult) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()

	ended, begun := make(chan probeResult, most), 0
	begin := func() {
		begun++
		wg.Go(func() { ended <- p.ask(ctx, node) })
	}
	overlap := time.NewTimer(overlapAfter)
	defer overlap.Stop()

	for begin(); len(results) < begun; {
		select {
		case <-overlap.C:
			if begun < most {
				begin()
				overlap.Reset(overlapAfter)
			}
		case result := <-ended:
			results = append(results, result)
			if result != noResponse {
				return results
			}
		}
	}
	return results
}

// ask makes one probe. If that fails at once, it finds out whether the node refuses connections.
func (p *prober) ask(ctx context.Context, node string) probeResult {
	began := time.Now()
	serves, isClosed := p.stores.Probe(ctx, node)

	switch {
	case serves:
		return storeServes
	case isClosed:
		return storeClosed
	case time.Since(began) >= overlapAfter:
		return noResponse
	case p.peers.RefusesConnections(ctx, node):
		return nodeRefuses
	}
	return noResponse
}

// pause waits until the next probes are due, or a stream to a node ends. It reports false if ctx has ended.
// Streams begin no two rounds in a row, because misses are counted and not timed.
func (p *prober) pause(ctx context.Context) bool {
	var streamEnded <-chan struct{}
	if time.Since(p.wokenAt) >= probeEvery {
		streamEnded = p.peers.StreamEnded()
	}

	select {
	case <-time.After(probeEvery):
	case <-streamEnded:
		p.wokenAt = time.Now()
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
