package canary

import (
	"maps"
	"slices"
	"time"
)

// Errors that the new version has on only one node may be the node's. Only the old version on the same node can tell.

// nodeEvidence is the part of a reading that concerns the instances on one node. It has no latencies.
type nodeEvidence struct {
	// Recent has the attempts at the new version that ended within the long window, and Latest those within the short one.
	Recent part `json:"recent,omitzero"`
	Latest part `json:"latest,omitzero"`
	// Paired has the attempts that began while both versions had some on the node.
	Paired strata `json:"paired,omitzero"`
}

// readNodes returns the evidence of each node on which the new version has had attempts.
func (m *Meter) readNodes(now time.Duration) map[string]nodeEvidence {
	recent := m.completed.since(now - longWindow).newByNode()
	latest := m.completed.since(now - shortWindow).newByNode()
	paired := m.comparable.since(now - sampleWindow).strataByNode()

	nodes := make(map[string]nodeEvidence, len(recent))
	for name, p := range recent {
		n := nodeEvidence{Recent: p, Latest: latest[name]}
		if s := paired[name]; s != nil {
			n.Paired = s.strata
		}
		nodes[name] = n
	}
	return nodes
}

// newByNode sums up the attempts at the new version.
func (t timeline) newByNode() map[string]part {
	sums := map[string]part{}
	for _, i := range t {
		for node, name := range i.nodes {
			if here := i.New.onNode(node); here != (part{}) {
				sum := sums[name]
				sum.add(here, unweighted())
				sums[name] = sum
			}
		}
	}
	return sums
}

// strataByNode sums up the intervals in which both versions had attempts on a node.
func (t timeline) strataByNode() map[string]*stratifier {
	sums := map[string]*stratifier{}
	for _, i := range t {
		for node, name := range i.nodes[:min(len(i.nodes), len(i.Old.Nodes))] {
			here := pair{New: counts{part: i.New.onNode(node)}, Old: counts{part: i.Old.onNode(node)}}
			if !here.hasBoth() {
				continue
			}

			if sums[name] == nil {
				sums[name] = &stratifier{}
			}
			sums[name].include(i.start, &here)
		}
	}
	return sums
}

func (e *evidence) addNodes(nodes map[string]nodeEvidence) {
	if e.Nodes == nil {
		e.Nodes = map[string]nodeEvidence{}
	}

	for name, o := range nodes {
		n := e.Nodes[name]
		n.Recent.add(o.Recent, unweighted())
		n.Latest.add(o.Latest, unweighted())
		n.Paired.add(&o.Paired)
		e.Nodes[name] = n
	}
}

// suspectNode returns the node on which the new version keeps failing far more than on all others together, or "".
func (e *evidence) suspectNode() (suspect string) {
	var total part
	for _, n := range e.Nodes {
		total.add(n.Recent, unweighted())
	}

	var most float64
	for _, name := range slices.Sorted(maps.Keys(e.Nodes)) {
		n := e.Nodes[name]
		here := n.Recent.errors()
		elsewhere := total.errors().without(here)
		isWorse := elsewhere.all >= minPast && slightErrors.isExceeded(here, elsewhere) && standsOut(here, elsewhere)
		if isWorse && here.bad > most && !n.hasRecovered() {
			suspect, most = name, here.bad
		}
	}

	// One client whose requests all fail makes its node look bad.
	if 2*withoutWorstSession(&e.Completed[long].New).bad < most {
		return ""
	}
	return suspect
}

// hasRecovered reports whether the node has had enough attempts just now to show several errors, and has shown few.
func (n *nodeEvidence) hasRecovered() bool {
	expected := n.Latest.Attempts * n.Recent.errors().rate()
	return expected >= minErrors && n.Latest.Errors < expected/4
}

// harmOnNode returns a node on which the new version is proven to fail more than the old one there, or "".
func (e *evidence) harmOnNode() string {
	if !e.Concurrent[long].Weighted.holdsAcrossSessions(part.errors, slightErrors.margin, minCohorts) {
		return ""
	}

	for _, name := range slices.Sorted(maps.Keys(e.Nodes)) {
		n := e.Nodes[name]
		if n.Paired.Span >= lasting && n.Paired.failsMore(grossErrorsOnNode) && !n.hasRecovered() {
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
