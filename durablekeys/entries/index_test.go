package entries_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/keytree"
)

// effectsOf returns the effects of a reply.
func effectsOf(t testing.TB, format string, args ...any) entries.Effects {
	t.Helper()
	r, err := turnjson.ParseReply(fmt.Appendf(nil, format, args...), 0)
	if err != nil {
		t.Fatal(err)
	}
	return r.Effects
}

// reply commits a turn of a key.
func (s *shard) reply(key, format string, args ...any) {
	s.t.Helper()
	s.mustTake(entries.Turn{Key: key}, effectsOf(s.t, format, args...))
}

// manyEntries returns a list of entries whose at is a number.
func manyEntries(first, count int) string {
	var list []string
	for n := range count {
		list = append(list, fmt.Sprintf(`{"at": [%d]}`, first+n))
	}
	return "[" + strings.Join(list, ",") + "]"
}

func describeEntries(list []durablekeys.IndexEntry) (texts []string) {
	for _, e := range list {
		texts = append(texts, e.Index+string(e.At)+string(e.Body))
	}
	return texts
}

// wantIndexed checks a key's entries as a list, an operator and an export see them. Each is its index, at and body.
func (s *shard) wantIndexed(key string, want ...string) {
	s.t.Helper()
	var listed, exported []durablekeys.IndexEntry
	g, others := entries.Gatherer{Selects: func(other string) bool { return other == key }}, 0
	s.Scan("", "", func(name, value string) bool {
		g.Add(name, value)
		owner, role := entries.RoleOf(name)
		if owner == key && role == entries.IndexRole {
			e, _ := entries.ParseIndexEntry(name, value)
			listed = append(listed, e)
		} else if owner == key && name >= entries.FirstIndexEntry {
			others++
		}
		return true
	})

	err := g.Flush(func(w *durablekeys.Whole) error {
		exported = w.Index
		return nil
	})
	if err != nil || (len(want) == 0 && others > 0) {
		s.t.Fatalf("the key has kept its list of entries, or its export has failed: %v", err)
	}

	inspected := s.must(key, entries.Request{Op: entries.Inspect}).Index
	for view, list := range map[string][]durablekeys.IndexEntry{"list": listed, "export": exported, "inspection": inspected} {
		if got := describeEntries(list); !slices.Equal(got, want) {
			s.t.Fatalf("the %s of %q has %.60q, want %.60q", view, key, got, want)
		}
	}
}

func TestAReplyReplacesTheEntriesOfTheIndexesThatItNames(t *testing.T) {
	s := newShard(t)
	s.reply("other", `{"values": {"v": 1}, "index": {"a": {"at": [1]}}}`)

	for _, step := range []struct {
		reply string
		want  []string
	}{
		{`"index": {"a": {"at": [1], "body": {"n": 1}}, "ab": [{"at": [10]}, {"at": [9]}]}`, []string{`a[1]{"n":1}`, "ab[9]", "ab[10]"}},
		{`"index": {"a": {"at": [1.0], "body": []}}`, []string{"a[1][]", "ab[9]", "ab[10]"}},
		{`"index": {"a": {"at": [2]}}`, []string{"a[2]", "ab[9]", "ab[10]"}},
		{`"alarm": 60`, []string{"a[2]", "ab[9]", "ab[10]"}},
		{`"index": {"ab": [{"at": [10]}, {"at": ["x"]}, {"at": [10]}], "unused": null}`, []string{"a[2]", "ab[10]", `ab["x"]`}},
		{`"index": {"a": null}`, []string{"ab[10]", `ab["x"]`}},
		{`"index": {"ab": []}`, nil},
	} {
		s.reply("k", `{"values": {"v": 1}, %s}`, step.reply)
		s.wantIndexed("k", step.want...)
	}
	s.wantIndexed("other", "a[1]")
}

func TestAChangeOfEntriesAloneRaisesTheRevision(t *testing.T) {
	s := newShard(t)
	s.reply("k", `{"values": {"v": 1}}`)
	before := s.must("k", readAll).Revision

	s.reply("k", `{"index": {"a": {"at": [1]}}}`)
	s.want(fsm.StaleRevision, "k", write(before, value("v", 2)))
	s.wantIndexed("k", "a[1]")
}

func TestEntriesEndWithTheLastValue(t *testing.T) {
	deletion := sets("", "v")
	repairBy := func(action durablekeys.Action, values []durablekeys.Value) func(*shard) {
		return func(s *shard) { s.mustRepair(durablekeys.Repair{Key: "k", Action: action, Values: values}) }
	}

	for name, end := range map[string]func(*shard){
		"a turn":                       func(s *shard) { s.reply("k", `{"values": {"v": null}}`) },
		"a turn that names one index":  func(s *shard) { s.reply("k", `{"values": {"v": null}, "index": {"a": null}}`) },
		"a turn that leaves an alarm":  func(s *shard) { s.reply("k", `{"values": {"v": null}, "alarm": 60}`) },
		"the storage protocol":         func(s *shard) { s.must("k", write(s.must("k", readAll).Revision, deletion.Values...)) },
		"an operator's set":            repairBy(durablekeys.Set, deletion.Values),
		"a deletion":                   repairBy(durablekeys.Delete, nil),
		"an erasure":                   repairBy(durablekeys.Erase, nil),
		"a replacement without values": repairBy(durablekeys.Replace, nil),
	} {
		for _, count := range []int{1, durablekeys.MaxIndexEntries - 1} {
			t.Run(fmt.Sprint(name, "/", count), func(t *testing.T) {
				s := newShard(t)
				s.reply("k", `{"values": {"v": 1, "folder/w": 1}, "index": {"a": {"at": [1]}, "b": %s}}`, manyEntries(0, count))
				s.must("k", write(s.must("k", readAll).Revision, value("v", 2)))
				s.mustRepair(durablekeys.Repair{Key: "k", Action: durablekeys.Set, Values: sets("", "folder/w").Values})
				if got := entries.Count(s, s.now).IndexEntries.Count; got != 1+count {
					t.Fatalf("%d entries have outlasted changes of the values, want %d", got, 1+count)
				}

				end(s)
				s.wantIndexed("k")
			})
		}
	}
}

func TestARefusedTurnChangesNeitherValuesNorEntries(t *testing.T) {
	for reply, want := range map[string]string{
		`{"values": {"v": 2}, "index": {"b": ` + manyEntries(0, durablekeys.MaxIndexEntries) + `}}`: "more than 250 entries",
		`{"values": {"v": null}, "index": {"a": {"at": [2]}}}`:                                      "no values",
	} {
		s := newShard(t)
		s.reply("k", `{"values": {"v": 1}, "index": {"a": {"at": [1]}}}`)

		if _, err := s.take(entries.Turn{Key: "k"}, effectsOf(t, "%s", reply), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: %v, want %q", reply, err, want)
		}
		s.wantValues("k", map[string]string{"v": "1"})
		s.wantIndexed("k", "a[1]")
	}
}

func TestAReplacementHasOnlyItsOwnEntries(t *testing.T) {
	own := []durablekeys.IndexEntry{{Index: "b", At: []byte(` ["x"]`), Body: []byte("5")}}
	for _, values := range []int{1, durablekeys.MaxPartValues + 1} { // the larger key changes its generation
		s := newShard(t)
		fill := func() {
			s.mustTake(entries.Turn{Key: "k"}, sets("1", valueNames("old", values)...))
			s.reply("k", `{"index": {"a": %s, "b": {"at": [1]}}}`, manyEntries(0, 100))
		}

		fill()
		s.mustRepair(durablekeys.Repair{Key: "k", Action: durablekeys.Replace, Values: sets("2", "new").Values, Index: own})
		s.finishCleanup()
		s.wantValues("k", map[string]string{"new": "2"})
		s.wantIndexed("k", `b["x"]5`)

		fill()
		s.mustRepair(durablekeys.Repair{Key: "k", Action: durablekeys.Replace, Values: sets("2", "new").Values})
		s.wantIndexed("k")

		fill()
		s.mustRepair(durablekeys.Repair{Key: "k", Action: durablekeys.Delete})
		s.wantIndexed("k")
	}
}

func TestRepairsWithInvalidEntriesAreRefused(t *testing.T) {
	valid, values := durablekeys.IndexEntry{Index: "a", At: []byte("[1]")}, sets("1", "v").Values
	for want, r := range map[string]durablekeys.Repair{
		"takes no index entries": {Action: durablekeys.Set, Values: values, Index: []durablekeys.IndexEntry{valid}},
		"no values":              {Action: durablekeys.Replace, Index: []durablekeys.IndexEntry{valid}},
		"must be JSON":           {Action: durablekeys.Replace, Values: values, Index: []durablekeys.IndexEntry{{Index: "a", At: []byte(`["`)}}},
		"needs at":               {Action: durablekeys.Replace, Values: values, Index: []durablekeys.IndexEntry{{Index: "a"}}},
		"not the name":           {Action: durablekeys.Replace, Values: values, Index: []durablekeys.IndexEntry{{Index: "{", At: valid.At}}},
	} {
		r.Key = "k"
		if _, err := newShard(t).repair(r); fsm.KindOf(err) != fsm.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// TestTheLargestEntriesCanBeReplacedAndDeleted relies on [shard.step], which fails if the store would refuse a write's size.
func TestTheLargestEntriesCanBeReplacedAndDeleted(t *testing.T) {
	s, key := newShard(t), strings.Repeat("{", durablekeys.MaxKey)
	for _, letter := range []string{"a", "b"} {
		r := durablekeys.Repair{Key: key, Action: durablekeys.Replace, Values: sets(strings.Repeat("1", durablekeys.MaxValue), "v").Values}
		for n := range durablekeys.MaxIndexEntries {
			r.Index = append(r.Index, durablekeys.IndexEntry{
				Index: strings.Repeat(letter, durablekeys.MaxIndexName),
				At:    fmt.Appendf(nil, `["%0*d"]`, durablekeys.MaxIndexAt-2, n),
				Body:  []byte(strings.Repeat("1", durablekeys.MaxIndexBody)),
			})
		}

		s.mustRepair(r)
		s.wantIndexed(key, describeEntries(r.Index)...)
	}

	s.mustRepair(durablekeys.Repair{Key: key, Action: durablekeys.Delete})
	s.wantIndexed(key)
}

// TestIndexesAgainstAModel lets lists grow and shrink past the size at which they leave the head, beside ringing alarms.
func TestIndexesAgainstAModel(t *testing.T) {
	for seed := range uint64(5) {
		s, random := newShard(t), rand.New(rand.NewPCG(seed, 139))
		models := map[string]map[string][]string{"a": {}, "a}": {}, "\xff": {}}
		for range 150 {
			key := slices.Sorted(maps.Keys(models))[random.IntN(len(models))]
			model := models[key]

			switch random.IntN(8) {
			case 0:
				s.reply(key, `{"values": {"v": null}}`)
				clear(model)
			case 1:
				s.mustTake(entries.Turn{Key: key, Cause: s.ringNewAlarm(key)}, entries.Effects{})
			default:
				index := []string{"i", "i-", "j"}[random.IntN(3)]
				var list []string
				model[index] = nil
				for n := range random.IntN(4) * random.IntN(4) {
					at, body := fmt.Sprintf(`["%020d"]`, 2*n+random.IntN(2)), random.IntN(2)
					list = append(list, fmt.Sprintf(`{"at": %s, "body": %d}`, at, body))
					model[index] = append(model[index], fmt.Sprintf("%s%s%d", index, at, body))
				}
				slices.Reverse(list)
				s.reply(key, `{"values": {"v": 1}, "index": {%q: [%s]}}`, index, strings.Join(list, ","))
			}

			for key, model := range models {
				s.wantIndexed(key, slices.Concat(model["i"], model["i-"], model["j"])...)
			}
		}
	}
}

// A salvage may lose one write of a key, and keep the earlier and the later ones.
func TestOrphansAreWhatADeletionWouldLeave(t *testing.T) {
	short, long := manyEntries(0, 2), manyEntries(0, 100)
	for name, c := range map[string]struct {
		earlier, lost string
		orphans       int
	}{
		"no change":                   {long, long, 0},
		"a moved entry":               {short, manyEntries(1, 2), 1},
		"all entries removed":         {short, "null", 2},
		"a long list that has shrunk": {long, short, 98 + 1},
		"a long list that is lost":    {short, long, 2},
		"a long list that is older":   {long, manyEntries(50, 100), 0},
	} {
		s := newShard(t)
		s.reply("other", `{"values": {"v": 1}, "index": {"a": %s}}`, long)
		s.reply("k", `{"values": {"v": 1}, "index": {"a": %s}}`, c.earlier)
		indexed := func() map[string]string {
			stored := map[string]string{}
			s.Scan(entries.FirstIndexEntry, entries.FirstIndexEntry, func(name, value string) bool {
				stored[name] = value
				return true
			})
			return stored
		}

		earlier := indexed()
		s.reply("k", `{"index": {"a": %s}}`, c.lost)
		for name := range indexed() {
			s.Delete(name)
		}
		for name, value := range earlier {
			s.Put(name, value)
		}

		search := entries.NewOrphans()
		s.Scan("", "", func(name, value string) bool {
			search.Add(name, value)
			return true
		})

		s.mustRepair(durablekeys.Repair{Key: "k", Action: durablekeys.Erase})
		s.mustRepair(durablekeys.Repair{Key: "other", Action: durablekeys.Erase})
		if got, left := slices.Sorted(maps.Keys(search.Names())), slices.Sorted(maps.Keys(indexed())); len(got) != c.orphans || !slices.Equal(got, left) {
			t.Errorf("%s: %d orphans were found and %d were left, want %d", name, len(got), len(left), c.orphans)
		}
	}
}

// countingShard counts lookups.
type countingShard struct {
	*shard
	lookups int
}

func (s *countingShard) Get(name string) (string, bool) {
	s.lookups++
	return s.shard.Get(name)
}

func (s *countingShard) Compare(name string, value []byte) (size int, exists, isEqual bool) {
	s.lookups++
	return s.shard.Compare(name, value)
}

// TestWhatEntriesAddToACommit counts what decides a turn's CPU time. A plain commit writes the head and the value.
func TestWhatEntriesAddToACommit(t *testing.T) {
	const two = `"a": {"at": [1], "body": 1}, "b": {"at": [1]}`
	for _, c := range []struct {
		name, had, reply string
		lookups, writes  int
	}{
		{"no index", ``, ``, 0, 0},
		{"no index in a key with many entries", `"a": ` + manyEntries(0, 200), ``, 0, 0},
		{"null without entries", ``, `"a": null`, 0, 0},
		{"two new entries", ``, two, 0, 2},
		{"two unchanged entries", two, two, 2, 0},
		{"a new body", two, `"a": {"at": [1], "body": 2}`, 1, 1},
		{"two moved entries", two, `"a": {"at": [2]}, "b": {"at": [2]}`, 2, 4},
		{"a new entry beside many", `"a": ` + manyEntries(0, 200), `"b": {"at": [1]}`, 1, 2},
	} {
		s := &countingShard{shard: newShard(t)}
		s.reply("k", `{"values": {"v": 1}, "index": {%s}}`, c.had)
		effects, seen := effectsOf(t, `{"values": {"v": 2}, "index": {%s}}`, c.reply), s.view("k").Version

		s.written = nil
		_, err := (&entries.Turn{Key: "k"}).Commit(s, seen, &effects, nil, s.now)
		if lookups, writes := s.lookups-2, len(s.written)-2; err != nil || lookups != c.lookups || writes != c.writes {
			t.Errorf("%s: %d more lookups and %d more writes, want %d and %d; %v", c.name, lookups, writes, c.lookups, c.writes, err)
		}
	}
}

func TestAFullStoreCountsEntriesAsValues(t *testing.T) {
	const refused, upkeep, even = "refused", "upkeep", "even"
	large := strings.Repeat("1", 100)

	for _, c := range []struct{ cause, reply, want string }{
		{"request", `"index": {"a": null}`, upkeep},
		{"request", `"values": {"v": null, "w": null}`, upkeep},
		{"request", `"values": {"v": null}, "index": {"a": {"at": [1], "body": 1}}`, upkeep},
		{"request", `"values": {"v": null}, "index": {"a": {"at": [1], "body": ` + large + `}}`, refused},
		{"request", `"index": {"a": {"at": [2]}}`, refused},
		{"message", `"index": {"b": {"at": [1]}}`, upkeep},
		{"message", `"index": {"b": [{"at": [1]}, {"at": [2]}]}`, refused},
		{"message", `"index": {"a": {"at": [1], "body": ` + large + `}}`, refused},
		{"alarm", `"index": {"a": {"at": [2], "body": 1}}, "alarm": 60`, even},
		{"alarm", `"index": {"b": {"at": [1]}}, "alarm": 60`, refused},
		{"alarm", `"index": {"a": {"at": [1], "body": 12}}, "alarm": 60`, refused},
	} {
		s := newShard(t)
		s.reply("k", `{"values": {"v": 1, "w": 1}, "index": {"a": {"at": [1], "body": 1}}}`)
		turn := entries.Turn{Key: "k", Cause: &entries.Receipt{Name: "c"}}
		switch c.cause {
		case "message":
			turn.Cause = entries.Message{ID: "1", JSON: "1"}
		case "alarm":
			turn.Cause = s.ringNewAlarm("k")
		}
		s.mustTake(turn, effectsOf(t, "{%s}", c.reply))

		got := []string{refused, even, "multiplying"}[s.result.Exchange]
		if s.result.IsUpkeep {
			got = upkeep
		}
		if got != c.want {
			t.Errorf("a %s with %.80s: %s, want %s", c.cause, c.reply, got, c.want)
		}
	}
}

// TestStoredFormOfLists pins the head of a key with entries, which later versions must read.
func TestStoredFormOfLists(t *testing.T) {
	s := newShard(t)
	const fields = "\x01\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x01\x00\x00\x00\x02"
	s.reply("short", `{"values": {"v": 1}, "index": {"a": {"at": [true]}}}`)
	s.reply("long", `{"values": {"v": 1}, "index": {"a": {"at": ["%0250d"]}}}`, 0)

	for name, want := range map[string]string{
		"k{short}": "\x04\x05\x04a\x01B\x01" + fields,
		"k{long}":  "\x04\x01\x00" + fields,
		"z{long}":  fmt.Sprintf("\xff\x01a\x01F%0250d\x01\x01", 0),
	} {
		if got, _ := s.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

// heapOf returns how much memory a store's tree takes for the entries of a shard, if they arrive in a random order.
func heapOf(s *shard) int {
	liveHeap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // pools keep their contents for one collection
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}

	names := s.names()
	order := rand.New(rand.NewPCG(1, 2)).Perm(len(names))
	before, tree := liveHeap(), keytree.New()
	for _, n := range order {
		e := keytree.Entry{Key: strings.Clone(names[n]), Value: strings.Clone(*s.entries[names[n]]), Number: uint64(n + 1)}
		tree.Set(&e, func(keytree.Ref) bool { return true })
	}

	defer runtime.KeepAlive([]any{tree, names, order, s})
	return liveHeap() - before
}

// TestMemoryOfAnEntry measures entries whose index, at and key have 80 bytes, with their keys' lists.
func TestMemoryOfAnEntry(t *testing.T) {
	const total, most = 8000, 280
	for _, perKey := range []int{1, 4, durablekeys.MaxIndexEntries} {
		plain, indexed := newShard(t), newShard(t)
		for n := range total / perKey {
			var list []string
			for m := range perKey {
				list = append(list, fmt.Sprintf(`{"at": ["%048d", %d]}`, n, time.Hour.Milliseconds()*500_000+int64(10*m+1)))
			}

			key := fmt.Sprintf("%012d", n)
			for s, index := range map[*shard]string{plain: "[]", indexed: "[" + strings.Join(list, ",") + "]"} {
				effects := effectsOf(t, `{"values": {"v": 1}, "index": {"by-user": %s}}`, index)
				turn := entries.Turn{Key: key}
				if _, err := turn.Commit(s, entries.Version{}, &effects, nil, s.now); err != nil {
					t.Fatal(err)
				}
			}
		}

		taken := (heapOf(indexed) - heapOf(plain)) / total
		t.Logf("with %d entries in a key, each takes %d bytes", perKey, taken)
		if taken > most || taken < 80 {
			t.Errorf("at most %d are allowed", most)
		}
	}
}
