package history

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// maxDecisionBytes bounds what a row may inflate to.
const maxDecisionBytes = 4 << 20

// DecisionQuery selects decisions of a group.
type DecisionQuery struct {
	// Below leaves out this ID and all higher ones; 0 sets no limit.
	Below uint64
	// Since leaves out the decisions up to this time.
	Since time.Time
	// Changed leaves out the decisions that kept the size.
	Changed bool
	// Limit is the maximum number of results.
	Limit int
}

// Matches reports whether the query asks for a decision.
func (q DecisionQuery) Matches(id uint64, at time.Time, changed bool) bool {
	return (q.Below == 0 || id < q.Below) && at.After(q.Since) && (changed || !q.Changed)
}

// addressOf orders decisions by time first, because a restore uses IDs again.
func addressOf(prefix string, d *fsm.Decision) address {
	t := holdsTier
	if d.From != d.To {
		t = changesTier
	}
	p, _ := t.locate(d.At.Unix())
	return address{p, string(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte(prefix), uint64(d.At.UnixMilli())), d.ID))}
}

var deflaters = sync.Pool{New: func() any {
	w, _ := flate.NewWriter(nil, flate.BestSpeed) // fails only for a bad level
	return w
}}

func encodeDecision(d *fsm.Decision) ([]byte, error) {
	var out bytes.Buffer
	w := deflaters.Get().(*flate.Writer)
	defer deflaters.Put(w)
	w.Reset(&out)
	err := errors.Join(json.NewEncoder(w).Encode(d), w.Close())
	return out.Bytes(), err
}

// storedDecision is a decision that is not decoded yet.
type storedDecision struct {
	row
	id      uint64
	at      time.Time
	changed bool
}

// Decisions returns the decisions that came before the oldest one of the state, newest first, with their records and counts.
func (s *Store) Decisions(ctx context.Context, g *fsm.Group, oldest *fsm.Decision, q DecisionQuery) ([]*fsm.Decision, error) {
	var list []*fsm.Decision
	var values [][]byte
	err := s.read(ctx, func(t txn) error {
		next := oldest.ID
		for d := range decisionsBefore(t, prefixOf(g), oldest.At, s.cfg.Cluster.Now()) {
			if len(list) >= q.Limit || !d.at.After(q.Since) {
				break
			}
			if d.id >= next { // the state has it, or a restore has undone it
				continue
			}
			count := int(next - d.id)
			if next = d.id; d.changed {
				count = 1
			}
			if q.Matches(d.id, d.at, d.changed) {
				list, values = append(list, &fsm.Decision{Count: count}), append(values, bytes.Clone(d.Value))
			}
		}
		return nil
	})
	for k := 0; k < len(list) && err == nil; k++ {
		err = json.NewDecoder(io.LimitReader(flate.NewReader(bytes.NewReader(values[k])), maxDecisionBytes)).Decode(list[k])
	}
	if err != nil {
		return nil, err
	}
	return list, nil
}

// decisionsBefore yields the decisions of a group up to a time, newest first.
func decisionsBefore(t txn, prefix string, last, now time.Time) iter.Seq[storedDecision] {
	return func(yield func(storedDecision) bool) {
		for p, _ := changesTier.locate(min(last.Unix(), now.Add(day).Unix())); p.isKept(now); p.Start -= changesTier.span() {
			var hour []storedDecision
			for _, of := range []tier{changesTier, holdsTier} {
				for r := range t.rows(period{of, p.Start}.name(), prefix) {
					if rest := r.Key[len(prefix):]; len(rest) == 16 {
						hour = append(hour, storedDecision{r, binary.BigEndian.Uint64(rest[8:]), time.UnixMilli(int64(binary.BigEndian.Uint64(rest))), of == changesTier})
					}
				}
			}
			slices.SortFunc(hour, func(a, b storedDecision) int { return bytes.Compare(b.Key, a.Key) })
			for _, d := range hour {
				if !d.at.After(last) && !yield(d) {
					return
				}
			}
		}
	}
}
