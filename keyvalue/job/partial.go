package job

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// Partial is what a part of the values gives. Parts give the same result in whatever order they are merged.
type Partial struct {
	Keys int `json:"keys"`
	// Skipped counts the values that had no place in the result. The first one's key is an example, with the reason.
	Skipped int    `json:"skipped,omitempty"`
	Example string `json:"example,omitempty"`
	Why     string `json:"why,omitempty"`
	// Groups are by what the values are grouped by; all are in "" if by nothing.
	Groups map[string]*tally `json:"groups,omitempty"`
	// Lists are what instances have answered.
	Lists     []list `json:"lists,omitempty"`
	collected int    // bytes in the lists that were merged
}

// list is what was collected of a shard.
type list struct {
	Shard  int               `json:"shard"`
	Values []json.RawMessage `json:"values"`
}

// tally is what is known of a group of values.
type tally struct {
	Count int     `json:"count"`
	Sum   sum     `json:"sum,omitzero"`
	Best  []Value `json:"best,omitempty"` // the first ones in the order that the job asks for
}

// Value is a number with the key that has it.
type Value struct {
	Key   string  `json:"key"`
	Value float64 `json:"value"`
}

func (p *Partial) skip(key, why string) {
	if p.Skipped == 0 || key < p.Example {
		p.Example, p.Why = key, why
	}
	p.Skipped++
}

// group returns what is known of a group. A new one may be one too many.
func (p *Partial) group(s *Spec, name string) (*tally, error) {
	t := p.Groups[name]
	if t != nil {
		return t, nil
	}
	if most := maxGroups / s.ranked(); len(p.Groups) >= most {
		return nil, fsm.Errorf(fsm.TooLarge, "", "", "the job has more than %d groups in its result", most).
			WithHint("group by a field with fewer distinct values, or select fewer keys with a prefix")
	}
	if len(name) > maxGroupName {
		return nil, fsm.Errorf(fsm.TooLarge, "", "", "the job has a group name of %d bytes; at most %d are allowed", len(name), maxGroupName)
	}
	if p.Groups == nil {
		p.Groups = map[string]*tally{}
	}
	t = &tally{}
	p.Groups[name] = t
	return t, nil
}

func (t *tally) add(s *Spec, v Value) {
	t.Count++
	switch s.Reduce {
	case Sum, Avg:
		t.Sum.add(v.Value)
	case Min, Max, Top:
		t.rank(s, v)
	}
}

// rank keeps a value if it is one of the first.
func (t *tally) rank(s *Spec, v Value) {
	i, _ := slices.BinarySearchFunc(t.Best, v, func(a, b Value) int {
		if s.Reduce == Min {
			return cmp.Or(cmp.Compare(a.Value, b.Value), cmp.Compare(a.Key, b.Key))
		}
		return cmp.Or(cmp.Compare(b.Value, a.Value), cmp.Compare(a.Key, b.Key))
	})
	if most := s.ranked(); i < most {
		t.Best = slices.Insert(t.Best, i, v)
		t.Best = t.Best[:min(most, len(t.Best))]
	}
}

// merge adds what another part has given.
func (p *Partial) merge(s *Spec, other *Partial) error {
	p.Keys += other.Keys
	if other.Skipped > 0 {
		p.skip(other.Example, other.Why)
		p.Skipped += other.Skipped - 1
	}
	for name, from := range other.Groups {
		to, err := p.group(s, name)
		if err != nil {
			return err
		}
		to.Count += from.Count
		to.Sum.merge(&from.Sum)
		for _, v := range from.Best {
			to.rank(s, v)
		}
	}
	p.Lists = append(p.Lists, other.Lists...)
	for _, l := range other.Lists {
		for _, v := range l.Values {
			p.collected += len(v)
		}
	}
	return nil
}

// fits refuses lists that have become too large.
func (p *Partial) fits(most int, where string) error {
	if p.collected <= most {
		return nil
	}
	return fsm.Errorf(fsm.TooLarge, "", "", "the job collects more than %d MiB%s", most>>20, where).
		WithHint("select fewer keys with a prefix, or have the instances return less data")
}

// result returns the answer of the job.
func (p *Partial) result(s *Spec) any {
	if s.Reduce == Collect {
		slices.SortStableFunc(p.Lists, func(a, b list) int { return a.Shard - b.Shard })
		all := []json.RawMessage{}
		for _, l := range p.Lists {
			all = append(all, l.Values...)
		}
		return all
	}
	if _, single := p.Groups[""]; s.By == "" && (len(p.Groups) == 0 || single && len(p.Groups) == 1) {
		return cmp.Or(p.Groups[""], &tally{}).result(s)
	}
	all := map[string]any{}
	for name, t := range p.Groups {
		all[name] = t.result(s)
	}
	return all
}

// result returns what is asked of a group; nil for what no values have, such as an average.
func (t *tally) result(s *Spec) any {
	switch {
	case s.Reduce == Count:
		return t.Count
	case s.Reduce == Sum:
		return t.Sum.over(1)
	case s.Reduce == Top:
		return append([]Value{}, t.Best...)
	case t.Count == 0:
		return nil
	case s.Reduce == Avg:
		return t.Sum.over(t.Count)
	}
	return t.Best[0].Value
}

// errShape refuses what an instance has answered.
var errShape = fsm.Errorf(fsm.Invalid, "", "", "the response is neither a number nor an object of numbers")

// answered takes what an instance has answered to a task: for [Collect] a list or one value, else a number, or several by
// their names.
func answered(s *Spec, shard int, raw []byte) (*Partial, error) {
	p := &Partial{}
	if raw = bytes.TrimSpace(raw); len(raw) == 0 || string(raw) == "null" {
		return p, nil
	}
	if s.Reduce == Collect {
		values := []json.RawMessage{raw}
		if !json.Valid(raw) {
			return nil, fsm.Errorf(fsm.Invalid, "", "", "the response is not JSON")
		}
		if raw[0] == '[' {
			if err := json.Unmarshal(raw, &values); err != nil {
				return nil, err
			}
		}
		p.Lists = []list{{shard, values}}
		return p, nil
	}
	var found any
	if json.Unmarshal(raw, &found) != nil {
		return nil, errShape
	}
	byName, several := found.(map[string]any)
	if !several {
		byName = map[string]any{"": found}
	}
	for name, v := range byName {
		number, ok := v.(float64)
		if !ok {
			return nil, errShape
		}
		t, err := p.group(s, name)
		if err != nil {
			return nil, err
		}
		t.add(s, Value{Value: number})
	}
	return p, nil
}
