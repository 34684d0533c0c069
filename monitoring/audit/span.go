package audit

import "slices"

// Span is a range of the log's indexes, both ends included.
type Span struct {
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
}

// Coverage says for which indexes a trail has all lines: from Begin to To, but for Gaps.
type Coverage struct {
	Begin uint64 `json:"begin"`
	To    uint64 `json:"to"`
	Gaps  []Span `json:"gaps,omitempty"`
}

// subtract returns the parts of spans that are not in s.
func subtract(spans []Span, s Span) []Span {
	var out []Span
	for _, g := range spans {
		if before := (Span{g.From, min(g.To, s.From-1)}); before.From <= before.To {
			out = append(out, before)
		}
		if after := (Span{max(g.From, s.To+1), g.To}); after.From <= after.To {
			out = append(out, after)
		}
	}
	return out
}

// within returns the parts of a span that are covered, in order.
func (c Coverage) within(s Span) []Span {
	parts := []Span{{max(s.From, c.Begin), min(s.To, c.To)}}
	if parts[0].From > parts[0].To {
		return nil
	}
	for _, g := range c.Gaps {
		parts = subtract(parts, g)
	}
	return parts
}

// stretches cuts a span into pieces that each node covers as a whole or not at all.
func stretches(s Span, nodes map[string]Coverage) []Span {
	edges := []uint64{s.From, s.To + 1}
	for _, c := range nodes {
		for _, part := range c.within(s) {
			edges = append(edges, part.From, part.To+1)
		}
	}
	slices.Sort(edges)
	edges = slices.Compact(edges)
	var out []Span
	for i := 1; i < len(edges); i++ {
		out = append(out, Span{edges[i-1], edges[i] - 1})
	}
	return out
}
