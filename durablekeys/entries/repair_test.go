package entries_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/sharding"
)

// step is [shard.do] for a request with another response. Like the store, it discards the writes after an error.
func (s *shard) step(key string, r entries.Request) ([]byte, error) {
	s.t.Helper()
	received, err := entries.DecodeRequest(r.Append(nil))
	if err != nil {
		s.t.Fatal(err)
	}

	before, bytes := maps.Clone(s.entries), 0
	s.written = nil
	if s.result, err = entries.Apply(s, entries.HeadName(key), received, s.now); err != nil {
		s.entries = before
		return nil, err
	}

	slot := sharding.Slot(entries.HeadName(key))
	for _, name := range s.written {
		value, _ := s.Get(name)
		bytes += len(name) + len(value)
		if sharding.Slot(name) != slot || len(name) > fsm.MaxKey || bytes > 4<<20 {
			s.t.Fatalf("the store cannot write the entry %.40q, of %d bytes, after %d bytes", name, len(name), bytes)
		}
	}
	return s.result.Response, nil
}

func (s *shard) repair(r durablekeys.Repair) (entries.Progress, error) {
	s.t.Helper()
	if r.ID == "" {
		r.ID = fmt.Sprint(rand.Uint64())
	}
	if err := entries.CheckRepair(&r); err != nil {
		return entries.Progress{}, err
	}

	response, err := s.step(r.Key, entries.Request{Op: entries.Repair, Repair: &r, StartBy: s.now})
	if err != nil {
		return entries.Progress{}, err
	}
	return entries.DecodeProgress(response)
}

func (s *shard) mustRepair(r durablekeys.Repair) entries.Progress {
	s.t.Helper()
	p, err := s.repair(r)
	if err != nil {
		s.t.Fatal(err)
	}
	return p
}

func (s *shard) sweep(key string, renewed uint64) entries.Progress {
	s.t.Helper()
	response, err := s.step(key, entries.Request{Op: entries.Sweep, Renewed: renewed})
	if err != nil || !s.result.IsUpkeep {
		s.t.Fatalf("a sweep is refused by a full store, or has failed: %v", err)
	}
	p, _ := entries.DecodeProgress(response)
	return p
}

// finishCleanup does what the leader does with cleanup that nobody finishes, and lets the receipts expire.
func (s *shard) finishCleanup() {
	for range 10 {
		s.wait(time.Minute)
		due, _ := entries.FindDue(s, entries.FirstCleanup, s.now, 100)
		for _, d := range due {
			s.sweep(d.Key, s.sweep(d.Key, 0).Unrenewed)
		}
	}
}

func (s *shard) messages(key string) (all []durablekeys.Waiting) {
	s.t.Helper()
	for cursor := ""; ; {
		response, err := s.step(key, entries.Request{Op: entries.ListMessages, Query: durablekeys.Query{After: cursor, Limit: 1000}})
		if err != nil {
			s.t.Fatal(err)
		}

		var page []durablekeys.Waiting
		page, cursor, _ = entries.DecodeMessages(response)
		all = append(all, page...)
		if cursor == "" {
			return all
		}
	}
}

// wantValues checks the key as a read, a backup and a job see it.
func (s *shard) wantValues(key string, want map[string]string) {
	s.t.Helper()
	seen := map[string]map[string]string{"read": {}, "backup": {}, "job": {}}
	for _, v := range s.must(key, readAll).Values {
		seen["read"][v.Name] = string(v.JSON)
	}

	var g entries.Gatherer
	s.Scan("", "", func(name, value string) bool {
		g.Add(name, value)
		return true
	})
	err := g.Flush(func(w *durablekeys.Whole) error {
		for _, v := range w.Values {
			seen["backup"][v.Name] = string(v.JSON)
		}
		return nil
	})

	current := entries.Current{Get: func(name string) string { value, _ := s.Get(name); return value }}
	prefix := "v" + entries.HeadName(key)[1:]
	for _, stored := range current.Prefixes(prefix) {
		s.Scan(stored, stored, func(name, value string) bool {
			if shown := current.NameOf(name); shown != "" {
				seen["job"][strings.TrimPrefix(shown, prefix)] += value
			}
			return true
		})
	}

	for reader, got := range seen {
		if err != nil || !maps.Equal(got, want) {
			s.t.Fatalf("a %s sees %d values, want %d others: %v", reader, len(got), len(want), err)
		}
	}
}

// replacement returns the parts that give a key so many values, and those values.
func replacement(key, id string, count int) (parts []durablekeys.Repair, want map[string]string) {
	want = map[string]string{}
	values := sets(`"`+id+`"`, valueNames(id[:1], count)...).Values
	for _, v := range values {
		want[v.Name] = string(v.JSON)
	}

	for ; len(values) > durablekeys.MaxPartValues; values = values[durablekeys.MaxPartValues:] {
		parts = append(parts, durablekeys.Repair{Key: key, ID: id, Action: durablekeys.Stage, Part: len(parts), Values: values[:durablekeys.MaxPartValues]})
	}
	return append(parts, durablekeys.Repair{Key: key, ID: id, Action: durablekeys.Replace, Part: len(parts), Values: values}), want
}

// TestRepairsAgainstAModel interleaves two importers, late copies of their parts, the program's writes and single steps of sweeps.
func TestRepairsAgainstAModel(t *testing.T) {
	type upload struct {
		parts []durablekeys.Repair
		next  int
		want  map[string]string
	}

	for seed := range uint64(tier.Seeds(1, 4, 4)) {
		s, random := newShard(t), rand.New(rand.NewPCG(seed, 1))
		key := []string{"{a}", strings.Repeat("k", durablekeys.MaxKey)}[seed%2] // the long one needs several sweeps
		want, uploads := map[string]string{}, make([]upload, 2)
		var done []durablekeys.Repair

		for step := range 60 {
			before := s.must(key, readAll).Revision
			switch u := &uploads[random.IntN(5)/4]; random.IntN(9) {
			case 0:
				e := sets("", slices.Collect(maps.Keys(want))...)
				clear(want)
				if random.IntN(2) == 0 {
					e, want["own"] = entries.Effects{Values: append(slices.DeleteFunc(e.Values, func(v durablekeys.Value) bool { return v.Name == "own" }), sets("1", "own").Values...)}, "1"
				}
				s.mustTake(entries.Turn{Key: key}, e)
			case 1:
				s.sweep(key, 0)
			case 2:
				if len(done) > 0 {
					s.mustRepair(done[random.IntN(len(done))])
				}
			default:
				if u.next == len(u.parts) {
					u.parts, u.want = replacement(key, fmt.Sprint(step%3, "-", step), []int{0, 3, 260, 520}[random.IntN(4)])
					u.next = 0
				}

				p, err := s.repair(u.parts[u.next])
				u.next++
				if fsm.KindOf(err) == fsm.Conflict {
					u.next = len(u.parts)
				} else if err != nil {
					t.Fatal(err)
				} else if u.next == len(u.parts) {
					want, done = u.want, append(done, u.parts...)
					if p.Revision <= before || p.Unrenewed != p.Revision {
						t.Fatalf("seed %d: a replacement at revision %d has the outcome %+v", seed, before, p)
					}
				}
			}
			s.wantValues(key, want)
			maps.DeleteFunc(s.entries, func(_ string, value *string) bool { return value == nil })
		}

		s.finishCleanup()
		s.wantValues(key, want)
		if left := slices.DeleteFunc(s.names(), func(name string) bool { return name[0] == 'f' }); len(left) != len(want)+min(1, len(want)) {
			t.Errorf("seed %d: %d entries are left for %d values", seed, len(left), len(want))
		}
	}
}

func TestARepairsEmptiedKeyStaysEmpty(t *testing.T) {
	s := newShard(t)
	s.mustTake(entries.Turn{Key: "a"}, sets("1", valueNames("old", 300)...))
	parts, _ := replacement("a", "new", 1)
	s.mustRepair(parts[0])

	s.mustTake(entries.Turn{Key: "a"}, sets("", "n00000"))
	s.mustTake(entries.Turn{Key: "a"}, sets("2", "later"))
	s.wantValues("a", map[string]string{"later": "2"})
}

func TestARepairsRenewalOutlastsAnEarlierSweep(t *testing.T) {
	s := newShard(t)
	first := s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.Set, Values: sets("1", "x").Values})
	second := s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.Set, Values: sets("2", "x").Values})

	if got := s.sweep("a", first.Unrenewed).Unrenewed; got != second.Revision {
		t.Errorf("revision %d awaits a renewal, want %d", got, second.Revision)
	}
	if got := s.sweep("a", second.Unrenewed).Unrenewed; got != 0 {
		t.Errorf("revision %d still awaits a renewal", got)
	}
}

func TestRepairsThatAreRefused(t *testing.T) {
	one, large := sets("1", "x").Values, []durablekeys.Value{value("a", 700<<10), value("b", 700<<10)}
	for name, c := range map[string]struct {
		repair durablekeys.Repair
		want   fsm.Kind
	}{
		"an unknown action":     {durablekeys.Repair{Action: "burn"}, fsm.Invalid},
		"no JSON":               {durablekeys.Repair{Action: durablekeys.Set, Values: sets("{", "x").Values}, fsm.Invalid},
		"null":                  {durablekeys.Repair{Action: durablekeys.Replace, Values: sets(" null", "x").Values}, fsm.Invalid},
		"a replaced deletion":   {durablekeys.Repair{Action: durablekeys.Replace, Values: sets("", "x").Values}, fsm.Invalid},
		"values of a deletion":  {durablekeys.Repair{Action: durablekeys.Delete, Values: one}, fsm.Invalid},
		"a large part":          {durablekeys.Repair{Action: durablekeys.Stage, Values: large}, fsm.TooLarge},
		"a missing part":        {durablekeys.Repair{Action: durablekeys.Replace, Part: 1, Values: one}, fsm.Conflict},
		"another revision":      {durablekeys.Repair{Action: durablekeys.Delete, IfRevision: new(uint64(9))}, fsm.StaleRevision},
		"a key that exists":     {durablekeys.Repair{Action: durablekeys.Replace, IfRevision: new(uint64(0))}, fsm.StaleRevision},
		"no alarm":              {durablekeys.Repair{Action: durablekeys.RingAlarm}, fsm.NotFound},
		"an unknown message":    {durablekeys.Repair{Action: durablekeys.DiscardMessages, Message: "1"}, fsm.NotFound},
		"a waiting message":     {durablekeys.Repair{Action: durablekeys.Delete}, fsm.Conflict},
		"an alarm in a century": {durablekeys.Repair{Action: durablekeys.Replace, Alarm: time.Unix(5e9, 0)}, fsm.Invalid},
	} {
		s := newShard(t)
		s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Values: sets("7", "kept").Values, Send: []durablekeys.Message{{To: "b", JSON: []byte("1")}}})

		c.repair.Key = "a"
		if _, err := s.repair(c.repair); fsm.KindOf(err) != c.want {
			t.Errorf("%s: got %v, want %s", name, err, c.want)
		}
		s.wantValues("a", map[string]string{"kept": "7"})
	}
}

func TestALateRepairIsRefused(t *testing.T) {
	s := newShard(t)
	late := entries.Request{Op: entries.Repair, Repair: &durablekeys.Repair{Action: durablekeys.Delete, ID: "1"}, StartBy: s.now.Add(-time.Millisecond)}
	if _, err := s.step("a", late); fsm.KindOf(err) != fsm.Unavailable {
		t.Errorf("got %v", err)
	}
}

func TestARepairThatDeletesEmptiesAllReceipts(t *testing.T) {
	s, key := newShard(t), strings.Repeat("\xff", durablekeys.MaxKey)
	request := func(n int) entries.Turn {
		return entries.Turn{Key: key, Cause: &entries.Receipt{Name: fmt.Sprint("c", n), Keep: time.Hour}}
	}
	for n := range 200 {
		if _, err := s.take(request(n), sets(`"secret"`, "x"), "HTTP/1.1 201 Created\r\nName: secret\r\n\r\nsecret"); err != nil {
			t.Fatal(err)
		}
	}
	parts, _ := replacement(key, "secret", 300)
	s.mustRepair(parts[0])

	deleted := s.mustRepair(durablekeys.Repair{Key: key, Action: durablekeys.Delete})
	if !s.result.IsUpkeep {
		t.Error("a full store refuses the deletion")
	}
	for s.sweep(key, deleted.Unrenewed).HasMore {
	}

	for _, name := range s.names() {
		if value, _ := s.Get(name); strings.Contains(value, "secret") {
			t.Fatalf("an entry of the kind %c still has %q", name[0], value)
		}
	}
	if got, err := s.take(request(199), sets("1", "again"), ""); got != "HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n" {
		t.Errorf("a repeat gets %q, %v", got, err)
	}
}

func TestARepairDiscardsMessages(t *testing.T) {
	s := newShard(t)
	for range 6 {
		s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Send: slices.Repeat([]durablekeys.Message{{To: "b", JSON: []byte("1")}}, 1000)})
	}
	s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Send: []durablekeys.Message{{To: "c", JSON: []byte("2"), Delay: time.Hour}}})
	underWay := s.firstBatch()
	received := entries.Turn{Key: "b", Cause: underWay.Messages[0]}
	view, _ := received.Begin(s, s.now)

	// The failure of a discarded message is not the next one's.
	s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages, Message: string(underWay.Messages[0].ID)})
	if _, err := entries.SettleBatch(s, underWay, entries.BatchOutcome{Failure: &durablekeys.Failure{Error: "bad", Crashed: 1}}, s.now); err != nil {
		t.Fatal(err)
	}
	next := s.firstBatch()
	if next.Failures != 0 || next.Crashes.Count != 0 || next.Messages[0].ID != underWay.Messages[1].ID {
		t.Errorf("the next batch has %d failures, and begins with another message", next.Failures)
	}

	// Its turn cannot commit after its release.
	entries.Release(s, "b", next.Release, s.now)
	s.written = nil
	if _, err := received.Commit(s, view.Version, &entries.Effects{}, nil, s.now); fsm.KindOf(err) != fsm.StaleRevision || len(next.Release) != 1 || len(s.written) > 0 {
		t.Errorf("a released message has committed: %v, %q", err, s.written)
	}

	toB := durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages, To: "b"}
	first, second := s.mustRepair(toB), s.mustRepair(toB)
	if left := s.messages("a"); !first.HasMore || second.HasMore || first.Messages+second.Messages != 5999 || len(left) != 1 || left[0].To != "c" {
		t.Errorf("after %+v and %+v, %d messages are left", first, second, len(left))
	}

	s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages})
	s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.Delete})
}

func TestADiscardedTimerDoesNotReviveItsKey(t *testing.T) {
	s := newShard(t)
	s.mustTake(entries.Turn{Key: "a"}, entries.Effects{Values: sets("1", "x").Values, Send: []durablekeys.Message{{To: "a", JSON: []byte("1")}}})
	underWay := s.firstBatch()

	s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.DiscardMessages})
	s.mustRepair(durablekeys.Repair{Key: "a", Action: durablekeys.Delete})
	s.mustTake(entries.Turn{Key: "a", Cause: underWay.Messages[0], StartBy: underWay.StartBy}, sets("1", "revived"))
	s.wantValues("a", nil)

	s.releaseAll("a")
	s.finishCleanup()
	if left := s.names(); len(left) != 1 || left[0][0] != 'f' {
		t.Errorf("the entries %q are left", left)
	}
}

func TestAnotherRepairWithTheSameIDIsRefused(t *testing.T) {
	s := newShard(t)
	s.mustRepair(durablekeys.Repair{Key: "a", ID: "1", Action: durablekeys.Set, Values: sets("1", "x").Values})

	for _, other := range []durablekeys.Repair{{Action: durablekeys.Set, Values: sets("2", "x").Values}, {Action: durablekeys.Delete}} {
		other.Key, other.ID = "a", "1"
		if _, err := s.repair(other); fsm.KindOf(err) != fsm.KeyReused {
			t.Errorf("%s: got %v", other.Action, err)
		}
	}
	s.wantValues("a", map[string]string{"x": "1"})
}

// The API logs internal errors, and no log may have a key.
func TestADamagedKeyIsNamedOnlyToItsReader(t *testing.T) {
	s := newShard(t)
	s.mustTake(entries.Turn{Key: "anna"}, sets("1", "x"))

	var g entries.Gatherer
	g.Add(entries.HeadName("anna"), *s.entries[entries.HeadName("anna")])
	err := g.Flush(func(*durablekeys.Whole) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "anna") || fsm.KindOf(err) == fsm.Internal {
		t.Errorf("got %v", err)
	}
}
