// Package durablekeystest has durable keys for the tests of the API and the CLI.
package durablekeystest

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

// Inspector gives every group the same keys: "alice" with an alarm, "bob" with one that keeps failing, and one whose
// key and value are not printable.
type Inspector struct{}

// pausedKey is paused, and has nothing else.
const pausedKey = "pia"

func (Inspector) all() []durablekeys.Details {
	at := time.Unix(2e9, 0).UTC()
	failing := durablekeys.Alarm{ID: 3, At: at, NextTry: at.Add(time.Minute), IsRinging: true, Failures: 6, LastStatus: 500}
	return []durablekeys.Details{
		{
			Summary: durablekeys.Summary{Key: "alice", Revision: 7, Count: 2, Bytes: 30, Alarm: durablekeys.Alarm{ID: 7, At: at, NextTry: at}},
			Values:  []durablekeys.Value{{Name: "high", JSON: []byte("9007199254740993")}, {Name: "who", JSON: []byte(`"carol"`)}},
		},
		{Summary: durablekeys.Summary{Key: "bob", Revision: 4, Alarm: failing}},
		{
			Summary: durablekeys.Summary{Key: "x\x1b[2J\xff", Revision: 1, Count: 1, Bytes: 16},
			Values:  []durablekeys.Value{{Name: "a\x1b[2J\nb", JSON: []byte("[\n\"\u009b2J\"]")}},
		},
	}
}

// List implements [durablekeys.Inspector].
func (d Inspector) List(_ context.Context, _, prefix, after string, limit int) (keys []durablekeys.Summary, hasMore bool, _ error) {
	for _, key := range d.all() {
		if key.Key > after && strings.HasPrefix(key.Key, prefix) {
			keys = append(keys, key.Summary)
		}
	}
	return keys[:min(limit, len(keys))], len(keys) > limit, nil
}

// ListPaused implements [durablekeys.Inspector].
func (Inspector) ListPaused(_ context.Context, _, prefix, after string, _ int) (keys []string, hasMore bool, _ error) {
	if pausedKey > after && strings.HasPrefix(pausedKey, prefix) {
		keys = append(keys, pausedKey)
	}
	return keys, false, nil
}

// Inspect implements [durablekeys.Inspector].
func (d Inspector) Inspect(_ context.Context, _, key string, q durablekeys.Query) (durablekeys.Details, error) {
	for _, found := range d.all() {
		if found.Key != key {
			continue
		}

		values := slices.DeleteFunc(found.Values, func(v durablekeys.Value) bool { return v.Name <= q.After || !strings.HasPrefix(v.Name, q.Prefix) })
		found.Values, found.HasMore = values[:min(q.Limit, len(values))], len(values) > q.Limit
		if q.After == "" {
			found.Index = entriesOf(key)
		}
		return found, nil
	}
	return durablekeys.Details{Summary: durablekeys.Summary{Key: key, IsPaused: key == pausedKey}}, nil
}

// CountDurableKeys implements [durablekeys.Counter], for the group "lots", of which a shard is missing.
func (d Inspector) CountDurableKeys(context.Context) []durablekeys.Census {
	counts := durablekeys.Counts{Keys: len(d.all()), Messages: 2, LateAlarms: 1}
	counts.Receipts, counts.MessageBytes = durablekeys.Size{Count: 11, Bytes: 2 << 20}, 300
	return []durablekeys.Census{{Group: "lots", Counts: counts}}
}

// Busiest implements [durablekeys.Ranker], while the node n3 does not respond.
func (Inspector) Busiest(_ context.Context, q durablekeys.LoadQuery) (keys []durablekeys.KeyLoad, missing []string) {
	return q.Rank([]durablekeys.KeyLoad{{Key: []byte("alice"), Turns: 900}, {Key: []byte("\xff"), Turns: 5, Waited: 2 * time.Second, Queued: 3}}), []string{"n3"}
}
