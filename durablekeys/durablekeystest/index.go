package durablekeystest

import (
	"context"
	"slices"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// indexed has the index entries of an [Inspector], in order.
var indexed = []durablekeys.IndexEntry{
	{Index: "by-bidder", Key: "alice", At: []byte(`["carol",9]`), Body: []byte(`{"bid":9007199254740993}`)},
	{Index: "by-bidder", Key: "alice", At: []byte(`["carol",10]`), Body: []byte(`{"bid":0.5}`)},
	{Index: "by-bidder", Key: "x\x1b[2J\xff", At: []byte("[\"dave\u009b2J\",1]"), Body: []byte("{\"bid\":null,\"note\":\"\u009b2J\"}")},
	{Index: "open", Key: "alice", At: []byte(`[true]`)},
}

// entriesOf returns the index entries of a key.
func entriesOf(key string) []durablekeys.IndexEntry {
	return slices.DeleteFunc(slices.Clone(indexed), func(e durablekeys.IndexEntry) bool { return e.Key != key })
}

// ReadIndex implements [durablekeys.IndexReader].
func (Inspector) ReadIndex(_ context.Context, _ string, q durablekeys.IndexQuery) (durablekeys.IndexPage, error) {
	read, err := entries.PlanIndexRead(q)
	if err != nil {
		return durablekeys.IndexPage{}, err
	}

	var found []*replica.Entry
	for _, e := range indexed {
		at, _ := entries.EncodeAt(e.At) // it is valid
		if name := entries.IndexEntryName(e.Index, at, e.Key); read.Span.Has(name) {
			found = append(found, &replica.Entry{Key: name, Value: string(e.Body)})
		}
	}
	if q.IsReverse {
		slices.Reverse(found)
	}
	if !q.IsCount {
		return entries.IndexPageOf(q.Index, found[:min(read.Limit, len(found))], len(found) > read.Limit)
	}

	tally := entries.Tally{Count: len(found)}
	for _, e := range found {
		if err := tally.AddField([]byte(e.Value), q.Sum); err != nil {
			return durablekeys.IndexPage{}, err
		}
	}
	return tally.Page(q)
}

// NextIndex implements [durablekeys.Inspector].
func (Inspector) NextIndex(_ context.Context, _, after string) (string, error) {
	for _, e := range indexed {
		if e.Index > after {
			return e.Index, nil
		}
	}
	return "", nil
}
