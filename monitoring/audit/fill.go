package audit

import (
	"context"
	"encoding/json"

	"github.com/pacelinehq/paceline/fsm"
)

// fill fetches lines that this node has missed, because its state came by a snapshot or
// its disk took nothing.
func (t *Trail) fill(ctx context.Context) {
	files, err := t.upToDate()
	if err != nil || len(files.Gaps) == 0 {
		return
	}
	nodes, missing, err := t.ask[covers](ctx, request{Covers: true})
	if err != nil {
		return
	}
	answered := len(missing) == 0 && len(nodes) > 0
	delete(nodes, t.cfg.Node)
	for _, gap := range files.Gaps {
		known := gap.To + 1 // the first index from which on somebody has lines
		final := answered
		for node, c := range nodes {
			final = final && c.To >= gap.To // others may still apply those entries
			for _, span := range c.within(gap) {
				known = min(known, span.From)
				if err := t.fetch(ctx, node, span); err != nil {
					t.cfg.Log.Info("cannot fetch part of the audit trail; will retry", "from", node, "error", err)
					return
				}
			}
		}
		if gap.From == files.Begin && known > gap.From && final {
			t.io.Lock()
			t.complain(t.files.beginAt(known))
			t.io.Unlock()
		}
	}
}

// fetch takes the lines of a span from another node.
func (t *Trail) fetch(ctx context.Context, node string, s Span) error {
	for s.From <= s.To {
		raw, err := json.Marshal(request{Lines: &s})
		if err != nil {
			return err
		}
		answer, err := t.cfg.Peers.AskTrail(ctx, node, raw)
		if err != nil {
			return err
		}
		var got extract
		if err := json.Unmarshal(answer, &got); err != nil || got.To < s.From || got.To > s.To {
			return fsm.Errorf(fsm.Invalid, "response", "", "from node %s is not a valid audit trail segment", node)
		}
		t.io.Lock()
		// The log may have delivered the same entries meanwhile.
		if len((Coverage{Begin: 1, To: t.files.To, Gaps: t.files.Gaps}).within(Span{s.From, got.To})) == 0 {
			err = t.files.insert(Span{s.From, got.To}, got.Lines)
		}
		t.io.Unlock()
		if err != nil {
			return err
		}
		s.From = got.To + 1
	}
	return nil
}
