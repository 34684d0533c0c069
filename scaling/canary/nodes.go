package canary

import (
	"maps"
	"slices"
	"time"
)

// Errors that the new version has on only one node may be the node's. Only the old version on the same node can tell.

// nodeEvidence is the part of a reading that concerns the instances on one node. It has no latencies.
type nodeEvidence struct {
	// New has the attempts at the new version that ended within each window, and Old those at the old one within the short window.
	New [numWindows]part `json:"new,omitzero"`
	Old part             `json:"old,omitzero"`
	// Paired has the attempts that began while both versions had some on the node.
	Paired strata `json:"paired,omitzero"`
}

// nodeSums has a sum for each node. It looks a name up only when the nodes' numbers change.
type nodeSums[T any] struct {
	named    map[string]*T
	names    []string
	numbered []*T
}

func (s *nodeSums[T]) of(i *interval, node int) *T {
	isSameNumbering := len(s.names) == len(i.nodes) && &s.names[0] == &i.nodes[0]
	if !isSameNumbering {
		s.names, s.numbered = i.nodes, make([]*T, len(i.nodes))
	}

	if s.numbered[node] == nil {
		name := i.nodes[node]
		if s.named[name] == nil {
			s.named[name] = new(T)
		}
		s.numbered[node] = s.named[name]
	}
	return s.numbered[node]
}

// readNodes returns the evidence of each node on which the new version has had attempts.
func (m *Meter) readNodes(now time.Duration) map[string]*nodeEvidence {
	sums := nodeSums[nodeEvidence]{named: map[string]*nodeEvidence{}}
	for k, length := range windows {
		for _, i := range m.completed.since(now - length) {
			for node := range min(len(i.nodes), len(i.New.Nodes)) {
				if here := i.New.onNode(node); here != (part{}) {
					sums.of(i, node).New[k].add(here, unweighted())
				}
			}
		}
	}

	for _, i := range m.completed.since(now - shortWindow) {
		for node := range min(len(i.nodes), len(i.Old.Nodes)) {
			if n := sums.named[i.nodes[node]]; n != nil {
				n.Old.add(i.Old.onNode(node), unweighted())
			}
		}
	}

	for name, paired := range m.comparable.since(now - sampleWindow).strataByNode() {
		if n := sums.named[name]; n != nil {
			n.Paired = paired.strata
		}
	}
	return sums.named
}

// strataByNode sums up the intervals in which both versions had attempts on a node.
func (t timeline) strataByNode() map[string]*stratifier {
	sums := nodeSums[stratifier]{named: map[string]*stratifier{}}
	for _, i := range t {
		for node := range min(len(i.nodes), len(i.Old.Nodes), len(i.New.Nodes)) {
			if i.New.Nodes[node].Attempts > 0 && i.Old.Nodes[node].Attempts > 0 {
				here := pair{New: counts{part: i.New.onNode(node)}, Old: counts{part: i.Old.onNode(node)}}
				sums.of(i, node).include(i.start, &here)
			}
		}
	}
	return sums.named
}

// node returns the evidence of a node, which is empty if there is none.
func (e *evidence) node(name string) *nodeEvidence {
	if n := e.Nodes[name]; n != nil {
		return n
	}
	return &nodeEvidence{}
}

func (e *evidence) addNodes(other *evidence) {
	if e.Nodes == nil {
		e.Nodes = map[string]*nodeEvidence{}
	}

	for name := range other.Nodes {
		n, o := e.node(name), other.node(name)
		for k := range numWindows {
			n.New[k].add(o.New[k], unweighted())
		}
		n.Old.add(o.Old, unweighted())
		n.Paired.add(&o.Paired)
		e.Nodes[name] = n
	}
}

// suspectNode returns the node on which the new version keeps failing far more than on all others together, or "".
func (e *evidence) suspectNode() (suspect string) {
	var total part
	for name := range e.Nodes {
		total.add(e.node(name).New[long], unweighted())
	}

	var most float64
	for _, name := range slices.Sorted(maps.Keys(e.Nodes)) {
		n := e.node(name)
		here, lately := n.New[long].errors(), n.New[medium].errors()
		elsewhere := total.errors().without(here)
		isWorse := elsewhere.all >= minPast && slightErrors.isExceeded(here, elsewhere) && standsOut(here, elsewhere)
		hasRecovered := lately.all >= minPast && !slightErrors.isExceeded(lately, elsewhere) // an ejected instance has not
		if isWorse && here.bad > most && !hasRecovered {
			suspect, most = name, here.bad
		}
	}

	// One client whose requests all fail makes its node look bad.
	if 2*withoutWorstSession(&e.Completed[long].New).bad < most {
		return ""
	}
	return suspect
}

// stillFails reports whether the new version fails more than the old one on the node now. The old one must be there.
func (n *nodeEvidence) stillFails() bool {
	return n.Old.Attempts > 0 && grossErrorsOnNode.isExceeded(n.New[short].errors(), n.Old.errors())
}

// harmOnNode returns a node on which the new version is proven to fail more than the old one there, or "".
func (e *evidence) harmOnNode() string {
	if !e.Concurrent[long].Weighted.holdsAcrossSessions(part.errors, slightErrors.margin, minCohorts) {
		return ""
	}

	for _, name := range slices.Sorted(maps.Keys(e.Nodes)) {
		n := e.node(name)
		if n.Paired.Span >= lasting && n.stillFails() && n.Paired.failsMore(grossErrorsOnNode) {
			return name
		}
	}
	return ""
}

// failsAlike reports whether the old version has shown the errors that the new one has on the node.
func (n *nodeEvidence) failsAlike() bool { return n.Paired.Span >= lasting && n.Paired.sharesErrors() }

// errorsHoldAcrossNodes reports whether one node cannot explain the new version's higher error rate. On several nodes,
// the rate must stand out without the worst. On one, it must be higher than the old version's there, if that is known.
func (s *strata) errorsHoldAcrossNodes(margin float64) bool {
	w := &s.Weighted
	rest := sampleOf(w.New.Nodes, part.errors)
	if rest.cohorts >= 2 {
		elsewhere, old := atFullSize(rest.fraction, &s.Raw.New, &w.New), atFullSize(w.Old.errors(), &s.Raw.Old, &w.Old)
		return elsewhere.rate()-old.rate() >= margin && standsOut(elsewhere, old)
	}

	node := slices.IndexFunc(w.New.Nodes, func(p part) bool { return p.Attempts > 0 })
	return node < 0 || w.New.errors().rate()-w.Old.onNode(node).errors().rate() >= margin
}

// restsOnSickNode reports whether most of the new version's attempts in some traffic were on one node, and that node is
// sick: the old version has failed about as much there, and more than on its other nodes. The long window still shows
// that after the old instance has stopped.
func (e *evidence) restsOnSickNode(s *strata) bool {
	hasMost := func(p part) bool { return 2*p.Attempts > s.Weighted.New.Attempts }
	node := slices.IndexFunc(s.Weighted.New.Nodes, hasMost)
	if node < 0 {
		return false
	}

	w := &e.Concurrent[long].Weighted
	here := w.Old.onNode(node).errors()
	elsewhere := w.Old.errors().without(here)
	isSick := sampleOf(w.Old.Nodes, part.errors).cohorts >= 2 && grossErrors.isExceeded(here, elsewhere)
	return isSick && !grossErrorsOnNode.isExceeded(w.New.onNode(node).errors(), here)
}
