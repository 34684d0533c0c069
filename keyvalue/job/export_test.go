package job

import "github.com/pacelinehq/paceline/keyvalue/store"

// LineOf returns what instances get of an entry.
var LineOf = lineOf

// AnswerSoon has the node compute for one shard a call.
func (j *Jobs) AnswerSoon() { j.answerWithin = -1 }

// Compute computes over values that are in several parts, which are merged one after the other.
func Compute(s Spec, parts ...[]*store.Entry) (*Result, error) {
	total := &Partial{}
	for _, part := range parts {
		p := &Partial{}
		f := newFolder(&s, p)
		for _, e := range part {
			p.Keys++
			if err := f.entry(e); err != nil {
				return nil, err
			}
		}
		if err := total.merge(&s, p); err != nil {
			return nil, err
		}
	}
	return &Result{Value: total.result(&s), Keys: total.Keys, Skipped: total.Skipped, Example: total.Example, Why: total.Why}, nil
}
