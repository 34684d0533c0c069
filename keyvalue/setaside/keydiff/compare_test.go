package keydiff_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/setaside/keydiff"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/replica"
)

var now = time.UnixMilli(1_800_000_000_000)

// at returns the number of an entry in an epoch.
func at(epoch uint64, count int) replica.Number {
	return replica.FirstNumber(epoch) + replica.Number(count)
}

func value(key, text string, n replica.Number) *replica.Entry {
	return &replica.Entry{Key: key, Value: text, Number: n}
}

func deletion(key string, n replica.Number) *replica.Entry {
	return &replica.Entry{Key: key, Deleted: true, Number: n}
}

type list = []*replica.Entry

// live is a keyspace whose leaders have these entries, and have forgotten no deletion.
type live struct {
	entries list
	reads   int
}

func (l *live) ReadShard(_ context.Context, k *fsm.Keyspace, shard int, _ string, take func(list) error) error {
	l.reads++
	return take(slices.DeleteFunc(slices.Clone(l.entries), func(e *replica.Entry) bool {
		own, _ := sharding.ShardOf(k, e.Key)
		return own != shard || !e.Live(now.UnixMilli())
	}))
}

func (l *live) Lacks(_ context.Context, _ *fsm.Keyspace, _ int, asked list) (lacks []bool, _ error) {
	for _, e := range asked {
		isLater := func(own *replica.Entry) bool { return own.Key == e.Key && own.Number >= e.Number }
		lacks = append(lacks, !slices.ContainsFunc(l.entries, isLater))
	}
	return lacks, nil
}

// copyOf returns a copy of shard 0 from the live history, with the facts that change sets.
func copyOf(id string, change func(*aside.Origin), entries ...*replica.Entry) keydiff.Copy {
	origin := &aside.Origin{KeyspaceID: 1, SharedBelow: aside.AllShared, Committed: uint64(at(99, 0))}
	if change != nil {
		change(origin)
	}

	return keydiff.Copy{ID: id, Origin: origin, Read: func(_ context.Context, take func(*replica.Entry) error) error {
		for _, e := range entries {
			if err := take(e); err != nil {
				return err
			}
		}
		return nil
	}}
}

func compare(t *testing.T, c keydiff.Comparison, copies ...keydiff.Copy) (found []client.SetAsideKey) {
	t.Helper()
	c.Now = now
	err := c.Run(t.Context(), copies, func(k client.SetAsideKey) error {
		found = append(found, k)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func describe(found []client.SetAsideKey) string {
	var lines []string
	for _, k := range found {
		line := fmt.Sprintf("%s %s in %s", k.Key, k.State, k.Copy)
		for note, applies := range map[string]bool{" ambiguous": k.Ambiguous, " uncommitted": !k.Committed, " messages": k.LostMessages} {
			if applies {
				line += note
			}
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "; ")
}

func TestStates(t *testing.T) {
	old, lost, later := value("k", "old", at(5, 1)), value("k", "lost", at(5, 7)), value("k", "later", at(8, 1))
	lostHistory := func(o *aside.Origin) { o.History, o.SharedBelow = aside.LostHistory, uint64(at(6, 0)) }
	forgetful := func(o *aside.Origin) { o.Forgotten = uint64(at(5, 9)) }
	expiring := func(e *replica.Entry, in time.Duration) *replica.Entry {
		return &replica.Entry{Key: e.Key, Value: e.Value, Number: e.Number, At: now.Add(in).UnixMilli()}
	}
	one := func(change func(*aside.Origin), entries ...*replica.Entry) []keydiff.Copy {
		return []keydiff.Copy{copyOf("a", change, entries...)}
	}

	for name, c := range map[string]struct {
		live     list
		copies   []keydiff.Copy
		keyspace fsm.Keyspace
		want     string
	}{
		"an older live value":          {live: list{old}, copies: one(nil, lost), want: "k undone in a"},
		"equal contents":               {live: list{value("k", "lost", at(8, 1))}, copies: one(nil, lost)},
		"a later epoch":                {live: list{later}, copies: one(nil, lost), want: "k changed in a"},
		"a copy that is behind":        {live: list{lost}, copies: one(nil, old)},
		"a version that was received":  {live: list{later}, copies: one(func(o *aside.Origin) { o.Received = uint64(old.Number) }, old)},
		"received, and deleted since":  {copies: one(func(o *aside.Origin) { o.Received = uint64(old.Number) }, old)},
		"a lost creation":              {copies: one(nil, lost), want: "k undone in a"},
		"a later deletion":             {live: list{deletion("k", at(8, 1))}, copies: one(nil, lost), want: "k missing in a"},
		"a lost deletion":              {live: list{old}, copies: one(nil, deletion("k", at(5, 7))), want: "k undone in a"},
		"a forgotten deletion":         {live: list{old}, copies: one(forgetful), want: "k undone in a"},
		"a key that is newer":          {live: list{later}, copies: one(forgetful)},
		"a tail":                       {live: list{old}, copies: one(func(o *aside.Origin) { o.Committed = uint64(old.Number) }, lost), want: "k undone in a uncommitted"},
		"an expired value":             {copies: one(nil, expiring(lost, -time.Second))},
		"a lost expiry":                {live: list{value("k", "lost", old.Number)}, copies: one(nil, expiring(lost, time.Hour)), want: "k undone in a"},
		"an expiry that was restored":  {live: list{expiring(value("k", "lost", at(8, 1)), time.Hour+time.Second)}, copies: one(nil, expiring(lost, time.Hour))},
		"a shared epoch":               {live: list{old}, copies: one(lostHistory, value("k", "lost", at(9, 1))), want: "k undone in a"},
		"a later write, lower number":  {live: list{later}, copies: one(lostHistory, value("k", "lost", at(9, 1))), want: "k changed in a"},
		"an epoch of both histories":   {live: list{value("k", "later", at(8, 2))}, copies: one(lostHistory, value("k", "lost", at(8, 1))), want: "k changed in a"},
		"a later deletion, lower too":  {live: list{deletion("k", at(8, 1))}, copies: one(lostHistory, value("k", "lost", at(9, 1))), want: "k missing in a"},
		"a restored keyspace":          {live: list{old}, copies: one(nil, lost), keyspace: fsm.Keyspace{CreatedAt: now}, want: "k changed in a"},
		"no deletion in it":            {live: list{old}, copies: one(forgetful), keyspace: fsm.Keyspace{CreatedAt: now}},
		"a reshard keeps no deletions": {copies: one(nil, lost), keyspace: fsm.Keyspace{Generation: 3}, want: "k missing in a"},
		"a key of another shard":       {live: list{value("a", "", at(5, 1))}, copies: one(forgetful), keyspace: fsm.Keyspace{Shards: 2}},
		"the parts of a split":         {live: list{value("a", "", at(5, 1))}, copies: one(forgetful), keyspace: fsm.Keyspace{Shards: 2, FirstShards: 1}, want: "a undone in a"},
		"a lost split": {live: list{value("a", "", at(5, 1))}, keyspace: fsm.Keyspace{Shards: 1},
			copies: one(func(o *aside.Origin) { o.Place, o.Forgotten = replica.ID{Division: 2}.Place(), uint64(at(5, 9)) }, lost), want: "k undone in a"},
		"the last write wins": {live: list{later}, copies: one(nil, lost), keyspace: fsm.Keyspace{Replication: fsm.Multi}},

		"the newest copy counts":       {copies: []keydiff.Copy{copyOf("a", nil, old), copyOf("b", nil, lost)}, want: "k undone in b"},
		"also once it is written back": {live: list{value("k", "lost", at(8, 1))}, copies: []keydiff.Copy{copyOf("a", nil, old), copyOf("b", nil, lost)}},
		"and if it is a deletion":      {copies: []keydiff.Copy{copyOf("a", nil, old), copyOf("b", forgetful)}},
		"a second loss hides no key": {copies: []keydiff.Copy{copyOf("a", nil, lost), copyOf("b", func(o *aside.Origin) { o.Forgotten = uint64(at(8, 9)) })},
			want: "k undone in a ambiguous"},
		"equal copies": {live: list{old}, copies: []keydiff.Copy{copyOf("a", nil, lost), copyOf("b", nil, lost)}, want: "k undone in a"},
		"a copy that a lost replica has displaced": {live: list{value("k", "lost", at(9, 1))}, copies: []keydiff.Copy{
			copyOf("a", func(o *aside.Origin) { o.History, o.SharedBelow = aside.DisplacedHistory, 0 }, old), copyOf("b", lostHistory, value("k", "lost", at(9, 1))),
		}},
		"copies of two histories": {live: list{old}, copies: []keydiff.Copy{copyOf("a", nil, later), copyOf("b", lostHistory, value("k", "lost", at(9, 1)))},
			want: "k undone in a ambiguous; k undone in b ambiguous"},
	} {
		t.Run(name, func(t *testing.T) {
			k := c.keyspace
			k.ID, k.Shards = 1, max(1, k.Shards)
			if got := describe(compare(t, keydiff.Comparison{Live: &live{entries: c.live}, Keyspace: &k}, c.copies...)); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestALargeShardIsComparedInPortions(t *testing.T) {
	var old, lost list
	for n := range 200 {
		old = append(old, value(fmt.Sprint(n), "old", at(5, n+1)))
		lost = append(lost, value(fmt.Sprint(n), "lost", at(6, n+1)))
	}
	lost[0].Value = strings.Repeat("x", 10_000) // one slot exceeds the budget

	l := &live{entries: old}
	found := compare(t, keydiff.Comparison{Live: l, Keyspace: &fsm.Keyspace{ID: 1, Shards: 1}, Budget: 4000}, copyOf("a", nil, lost...))

	keys := map[string]bool{}
	for _, k := range found {
		keys[k.Key] = true
	}
	if len(found) != len(lost) || len(keys) != len(lost) || l.reads < 8 {
		t.Errorf("%d lines for %d keys, after %d reads", len(found), len(keys), l.reads)
	}
}
