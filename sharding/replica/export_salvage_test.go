package replica

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/logged"
)

// A script is a log as text, with semicolons between its notes. An entry is a key and a number, as in a:6.1, and -a:6.2 deletes.
//
//	lead 6 | put a:6.1 b:6.2 | known 6.2 | drop
//	begin | own 6.2 | again 6.2      a copy from nothing, on the own table, or on the last copy
//	add a:6.1 | forgot 6.2 | upto 6.2 | follow a:6.3 | count 6
//	split | part                     a split, with and without its note. The later notes are of part 0
//	whole                            the later notes are of the shard before the split
//	hole
//
// Keys from x on belong to part 1.
type script struct {
	records [][]byte
	*Fragments
}

var (
	scriptLimits = Limits{Entries: 2, Bytes: 1000}
	unsplit      = &fsm.Keyspace{ID: 1, Shards: 16}
	splitOnce    = &fsm.Keyspace{ID: 1, Shards: 32, FirstShards: 16}
)

func (s *script) Note(ID, Change) uint64 { panic("a salvage must not write to the damaged log") }
func (s *script) Keeps(string, int) bool { return true }
func (s *script) LastRecord() (uint64, int) {
	return uint64(len(s.records)), len(s.records[len(s.records)-1])
}

func parseNumber(text string) Number {
	var epoch, count uint64
	if _, err := fmt.Sscanf(text, "%d.%d", &epoch, &count); err != nil {
		panic(err)
	}
	return firstOf(epoch) + Number(count)
}

// parseEntries gives each entry its own text as its value.
func parseEntries(words []string) (list []*Entry) {
	for _, word := range words {
		name, number, _ := strings.Cut(strings.TrimPrefix(word, "-"), ":")
		e := &Entry{Key: name, Number: parseNumber(number), Deleted: word[0] == '-'}
		for n := 0; fsm.ShardOfSlot(int(sharding.Slot(e.Key)), splitOnce.Shards) != int(oneIf(name >= "x")); n++ {
			e.Key = fmt.Sprint(name, n)
		}
		if !e.Deleted {
			e.Value = word
		}
		list = append(list, e)
	}
	return list
}

func parseChange(id ID, verb string, args []string) Change {
	switch verb {
	case "lead":
		return Change{kind: lead, epoch: parseNumber(args[0] + ".0").epoch()}
	case "put":
		return Change{kind: put, entries: parseEntries(args)}
	case "known":
		return Change{kind: put, known: parseNumber(args[0])}
	case "begin":
		return Change{kind: begin, origin: nothing}
	case "own":
		return Change{kind: begin, origin: ownTable, known: parseNumber(args[0])}
	case "again":
		return Change{kind: begin, origin: lastCopy, known: parseNumber(args[0])}
	case "add":
		return Change{kind: add, entries: parseEntries(args)}
	case "forgot":
		return Change{kind: add, forgot: parseNumber(args[0])}
	case "upto":
		return Change{kind: add, known: parseNumber(args[0])}
	case "follow":
		return Change{kind: follow, entries: parseEntries(args)}
	case "count":
		return Change{kind: count, epoch: parseNumber(args[0] + ".0").epoch()}
	case "drop":
		return Change{kind: drop}
	case "split":
		return Split(id, splitOnce)
	}
	panic("a script has no note " + verb)
}

func replayScript(t *testing.T, text string) *script {
	t.Helper()
	s := &script{}
	s.Fragments = NewFragments(s, scriptLimits, true)
	id := IDOf(unsplit, 0)
	for note := range strings.SplitSeq(text, ";") {
		words := strings.Fields(note)
		switch words[0] {
		case "hole":
			s.Hole()
		case "part":
			id = IDOf(splitOnce, 0)
		case "whole":
			id = IDOf(unsplit, 0)
		default:
			s.records = append(s.records, AppendNote(nil, id, parseChange(id, words[0], words[1:])))
			err := ReadNotes(s.records[len(s.records)-1], func(id ID, c Change) error {
				s.Replay(id, c)
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if words[0] == "split" {
			id = IDOf(splitOnce, 0)
		}
	}
	s.End()
	return s
}

// read responds as another node does: the query and the page are encoded, and the values come from the records.
func (s *script) read(q FragmentQuery) (FragmentPage, error) {
	request := Reader{B: AppendFragmentQuery(nil, q)}
	page, err := s.ReadFragment(request.FragmentQuery())
	for n, i := range page.Items {
		if spot, isInLog := i.Value.Spot(); isInLog {
			page.Items[n].Value = logged.InMemory(string(s.records[spot.Record-1][spot.Offset:][:spot.Length]))
		}
	}

	response := Reader{B: AppendFragmentPage(nil, page)}
	page = response.FragmentPage()
	if request.Bad || response.Bad {
		return page, errors.New("cannot decode")
	}
	return page, err
}

// Salvaged returns the replica that the notes of a plan give.
func Salvaged(p SalvagePlan, read fragmentReader) (*Replica, error) {
	r := New(p.shard, nil, scriptLimits)
	return r, p.Write(scriptLimits, read, func(c Change) error {
		return ReadNotes(AppendNote(nil, p.shard, c), func(_ ID, c Change) error {
			r.Replay(c)
			return nil
		})
	})
}

// describeValues lists the newest values. Those that are not committed have a question mark.
func describeValues(r *Replica) string {
	var list []string
	r.table.ascend("", func(i item) bool {
		e := EntryOf(i, nil)
		switch {
		case e.Deleted:
		case e.Number > r.table.known:
			list = append(list, e.Value+"?")
		default:
			list = append(list, e.Value)
		}
		return true
	})
	return strings.Join(list, " ")
}

// salvageCase has the logs of the stores 1, 2 and so on. Store 1 salvages.
type salvageCase struct {
	name string
	logs []string
	// If inSync is nil, each log is on two stores, so that it can prove an end, and all stores are in sync.
	inSync []uint64
	// epoch is that of the row; 0 for one above all logs.
	epoch   uint64
	alone   uint64
	isSplit bool
	// alter, if set, changes the sources.
	alter func([]Source)

	verdict SalvageVerdict
	missing uint64
	// isCounted is that of a lost shard.
	isCounted bool
	values    string
}

var salvageCases = []salvageCase{
	{
		name: "holes apart",
		logs: []string{
			"lead 6; put a:6.1; hole; put c:6.3 d:6.4; known 6.4; hole",
			"begin; count 6; put a:6.1 b:6.2; known 6.2; hole; put d:6.4; put a:6.5; known 6.5",
		},
		verdict: Whole, values: "a:6.5 b:6.2 c:6.3 d:6.4",
	},
	{
		name: "the tail stays uncommitted, across links",
		logs: []string{
			"lead 6; put a:6.1; known 6.1; put a:6.2 b:6.3 c:6.4; hole",
			"hole; put c:6.4 d:6.5; put e:6.6",
		},
		verdict: Whole, values: "a:6.2? b:6.3? c:6.4? d:6.5? e:6.6?",
	},
	{
		name: "the same write in all holes",
		logs: []string{
			"lead 6; put a:6.1; hole; put c:6.4; known 6.4",
			"begin; count 6; put a:6.1 b:6.2; hole; put c:6.4",
		},
		verdict: Lost, missing: 1, isCounted: true, values: "a:6.1 b:6.2 c:6.4",
	},
	{
		name: "a loose fragment has a newer value from a gap",
		logs: []string{
			"lead 6; put a:6.1; hole; put c:6.4; known 6.4",
			"hole; add a:6.3; hole",
		},
		verdict: Lost, missing: 2, isCounted: true, values: "a:6.3 c:6.4",
	},
	{
		name:    "a gap, and a base in a hole",
		logs:    []string{"hole; put a:6.5; hole; put c:6.7; known 6.7"},
		verdict: Lost, missing: 1, values: "a:6.5 c:6.7",
	},
	{
		name:    "a gap that spans epochs",
		logs:    []string{"lead 6; put a:6.1; hole; put b:7.2; known 7.2"},
		verdict: Lost, missing: 1, values: "a:6.1 b:7.2",
	},
	{
		name:    "a commit note proves writes in the last hole",
		logs:    []string{"lead 6; put a:6.1; hole; known 6.3"},
		verdict: Lost, missing: 2, values: "a:6.1",
	},
	{
		name:    "an idle shard with a hole behind it in all logs",
		logs:    []string{"lead 6; put a:6.1; hole; known 6.1", "begin; count 6; put a:6.1; hole"},
		verdict: InDoubt, values: "a:6.1",
	},
	{
		name:    "an idle shard that has had a copy since",
		logs:    []string{"lead 6; put a:6.1; known 6.1; hole", "hole; own 6.1; upto 6.1; count 7"},
		verdict: Whole, values: "a:6.1",
	},
	{
		name:    "the end of an epoch is in all holes",
		logs:    []string{"lead 6; put a:6.1; hole; put b:7.1; known 7.1"},
		verdict: InDoubt, values: "a:6.1 b:7.1",
	},
	{
		name:    "a store that has left the set is the only one with a table",
		logs:    []string{"hole", "hole", "begin; add a:6.50; upto 6.50; count 6"},
		inSync:  []uint64{1, 2},
		verdict: InDoubt, values: "a:6.50",
	},
	{
		name: "a store that has left the set proves no end",
		logs: []string{
			"lead 6; put a:6.1; hole",
			"begin; count 6; put a:6.1",
		},
		inSync:  []uint64{1},
		verdict: InDoubt, values: "a:6.1",
	},
	{
		name: "a deletion hides the value of a lower link",
		logs: []string{
			"lead 6; put a:6.1 b:6.2; known 6.2; hole",
			"hole; put -a:6.3; put c:6.4; known 6.4",
		},
		verdict: Whole, values: "b:6.2 c:6.4",
	},
	{
		name: "a deletion in a hole, which another base has forgotten",
		logs: []string{
			"lead 6; put a:6.1 b:6.2; known 6.2; hole; put c:6.4; known 6.4",
			"hole; begin; add b:6.2; forgot 6.3; upto 6.3; count 6; hole",
		},
		verdict: Whole, values: "b:6.2 c:6.4",
	},
	{
		name: "an undo in a hole",
		logs: []string{
			"lead 6; put a:6.1; put a:6.2 b:6.3; hole",
			"hole; own 6.1; add c:7.1; upto 7.1; count 7",
		},
		verdict: Whole, values: "a:6.1 c:7.1",
	},
	{
		name: "an undo in a fragment that is no base",
		logs: []string{
			"lead 6; put a:6.1; hole; put b:6.2; put a:6.3; own 6.2; upto 6.2; again 6.2; add c:7.1; upto 7.1; follow d:7.2; count 7",
		},
		verdict: Whole, values: "a:6.1 b:6.2 c:7.1 d:7.2?",
	},
	{
		name: "a deposed leader has a higher number of another epoch",
		logs: []string{
			"hole; put c:6.3; lead 8; put d:8.1; known 8.1",
			"begin; add a:6.1; upto 6.1; count 6; lead 7; put b:7.1; hole",
		},
		verdict: Lost, missing: 1, isCounted: true, values: "a:6.1 c:6.3 d:8.1",
	},
	{
		name: "a deposed leader has a longer tail",
		logs: []string{
			"lead 6; put a:6.1; put b:6.2; hole",
			"begin; count 6; put a:6.1; lead 7",
		},
		verdict: Whole, values: "a:6.1?",
	},
	{
		name: "a base with a hole on every node",
		logs: []string{
			"hole; begin; add a:6.1 b:6.2; hole; add d:6.4; upto 6.4; count 6; put a:6.5; known 6.5",
			"hole; begin; add a:6.1; hole; add c:6.3 d:6.4; upto 6.4; follow a:6.5; count 6",
		},
		verdict: InDoubt, values: "a:6.5 b:6.2 c:6.3 d:6.4",
	},
	{
		name:    "the tail of a loose fragment is kept",
		logs:    []string{"hole; add a:6.1; upto 6.1; follow b:6.2; count 6"},
		verdict: InDoubt, values: "a:6.1 b:6.2",
	},
	{
		name: "puts go on during a rewrite whose beginning is lost",
		logs: []string{
			"hole; add a:6.1; put b:6.2; upto 6.1; follow b:6.2; count 6; put c:6.3; known 6.3",
			"lead 6; put a:6.1; hole",
		},
		verdict: Whole, values: "a:6.1 b:6.2 c:6.3",
	},
	{
		name: "a copy whose beginning is lost replaces a table with writes that were given up", alone: 9,
		logs: []string{
			"hole; known 6.3; add a:6.1; upto 6.1; count 9",
			"lead 6; put a:6.1; lead 9",
		},
		verdict: Whole, values: "a:6.1",
	},
	{
		name: "a restore keeps numbers of earlier epochs",
		logs: []string{
			"lead 6; put a:3.1; hole; put c:3.3",
			"begin; count 6; put a:3.1 b:3.2; hole",
		},
		verdict: Whole, values: "a:3.1? b:3.2? c:3.3?",
	},
	{
		name: "a restore whose epoch is in a hole",
		logs: []string{
			"hole; put b:3.2",
			"lead 6; put a:3.1; hole",
		},
		verdict: InDoubt, values: "a:3.1",
	},
	{
		name:    "a drop ends the earlier fragments",
		logs:    []string{"lead 6; put a:6.1; known 6.1; hole; drop; lead 7; put b:7.1; known 7.1"},
		verdict: Whole, values: "b:7.1",
	},
	{
		name: "a split note that is kept", isSplit: true,
		logs: []string{
			"lead 6; put a:6.1 x:6.2 y:6.3 z:6.4; hole; put b:6.5; known 6.5; put x:6.6; split; lead 8",
			"begin; count 6; put a:6.1 x:6.2 y:6.3 z:6.4 b:6.5 x:6.6; known 6.6; hole",
		},
		verdict: Whole, values: "a:6.1 b:6.5",
	},
	{
		name: "a split note that is lost", isSplit: true,
		logs: []string{
			"lead 6; put a:6.1 x:6.2 y:6.3 z:6.4; known 6.4; hole; part; own 6.4; add b:8.1; upto 8.1; count 8",
		},
		verdict: Whole, values: "a:6.1 b:8.1",
	},
	{
		name: "a split that the store has not seen", isSplit: true,
		logs:    []string{"lead 6; put a:6.1 x:6.2; known 6.2; put y:6.3 z:6.4 b:6.5"},
		verdict: Whole, values: "a:6.1 b:6.5?",
	},
	{
		name: "a second split onto a part that exists", isSplit: true,
		logs:    []string{"part; lead 5; whole; lead 6; put a:6.1; split; lead 8; put b:8.1; known 8.1"},
		verdict: InDoubt, values: "a:6.1 b:8.1",
	},
	{
		name: "a store out of sync has writes that were given up", alone: 9,
		logs: []string{
			"hole; lead 9; put b:9.1; known 9.1",
			"lead 6; put a:6.1; known 6.1",
		},
		inSync:  []uint64{1},
		verdict: InDoubt, values: "b:9.1",
	},
	{
		name: "a store in sync had writes that were given up", alone: 9,
		logs: []string{
			"hole; put b:6.2; lead 9; put d:9.1; known 9.1",
			"lead 6; put a:6.1 b:6.2 c:6.3; known 6.3; hole",
		},
		verdict: InDoubt, values: "a:6.1 b:6.2 d:9.1",
	},
	{
		name: "a fragment from before a loss serves what it can undo", alone: 9,
		logs: []string{
			"hole; put b:6.2; lead 9",
			"lead 6; put a:6.1 b:6.2 c:6.3; known 6.1; hole",
		},
		verdict: Whole, values: "a:6.1 b:6.2?",
	},
	{
		name: "writes that were given up are not missing", alone: 9,
		logs: []string{
			"lead 6; put a:6.1; lead 9",
			"hole; known 6.3; hole",
		},
		verdict: Whole, values: "a:6.1?",
	},
	{
		name: "no log has reached the loss", alone: 9,
		logs:    []string{"lead 6; put a:6.1"},
		verdict: InDoubt, values: "a:6.1",
	},
	{
		name:    "a silent store in sync, and one damaged proof",
		logs:    []string{"lead 6; put a:6.1; known 6.1", "hole; known 6.1"},
		inSync:  []uint64{1, 2, 3},
		verdict: InDoubt, values: "a:6.1",
	},
	{
		name:    "a silent store in sync, and two damaged proofs",
		logs:    []string{"lead 6; put a:6.1; known 6.1", "hole; put a:6.1"},
		inSync:  []uint64{1, 2, 3},
		verdict: Whole, values: "a:6.1",
	},
	{
		name:    "a silent store in sync, and one that has responded twice",
		logs:    []string{"lead 6; put a:6.1; known 6.1", "lead 6; put a:6.1; known 6.1"},
		inSync:  []uint64{1, 2},
		alter:   func(s []Source) { s[1].Store = 1 },
		verdict: InDoubt, values: "a:6.1",
	},
	{
		name:    "a silent store in sync, and the proof of an open one",
		logs:    []string{"hole", "lead 6; put a:6.1; known 6.1"},
		inSync:  []uint64{1, 2, 3},
		alter:   func(s []Source) { s[1].IsOpen = true },
		verdict: Whole, values: "a:6.1",
	},
	{
		name:    "a log that has lost its tail without a trace",
		logs:    []string{"lead 6; put a:6.1", "hole; put b:6.2; known 6.2", "begin; count 6; put a:6.1; hole"},
		inSync:  []uint64{1, 2, 3},
		verdict: Whole, values: "a:6.1 b:6.2",
	},
	{
		name:    "a log that may have lost its tail, and all others end in holes",
		logs:    []string{"hole; put b:6.2; known 6.2", "lead 6; put a:6.1; hole", "begin; count 6; put a:6.1 b:6.2; hole"},
		inSync:  []uint64{1, 2, 3},
		verdict: InDoubt, values: "a:6.1 b:6.2",
	},
	{
		name:    "the only store in sync proves its end",
		logs:    []string{"hole; put b:6.2; known 6.2", "lead 6; put a:6.1; hole"},
		inSync:  []uint64{1},
		verdict: Whole, values: "a:6.1 b:6.2",
	},
	{
		name:    "without rows, another store proves no end",
		logs:    []string{"lead 6; put a:6.1; hole", "begin; count 6; put a:6.1"},
		inSync:  []uint64{},
		verdict: InDoubt, values: "a:6.1",
	},
	{
		name:    "without rows, the own store proves its end",
		logs:    []string{"hole; put b:6.2; known 6.2", "begin; count 6; put a:6.1"},
		inSync:  []uint64{},
		verdict: Whole, values: "a:6.1 b:6.2",
	},
	{
		name:    "a lost history",
		logs:    []string{"lead 6; put a:6.1; known 6.1"},
		alter:   func(s []Source) { s[0].HasLostHistory = true },
		verdict: InDoubt, values: "a:6.1",
	},
	{
		name:    "the rewrite of a table from a lost history is in a hole",
		logs:    []string{"lead 500; put a:500.1; known 500.1; hole; lead 401; put b:401.1; known 401.1"},
		verdict: InDoubt, values: "b:401.1",
	},
	{
		name: "a store out of sync is ahead of the row", epoch: 401,
		logs:    []string{"lead 401; put b:401.1; known 401.1", "lead 500; put a:500.1; known 500.1"},
		inSync:  []uint64{1},
		verdict: InDoubt, values: "b:401.1",
	},
	{
		name: "a store in sync is ahead of the row", epoch: 401,
		logs:    []string{"lead 500; put a:500.1; known 500.1"},
		verdict: InDoubt, values: "a:500.1",
	},
	{name: "nothing is left", logs: []string{"hole"}, verdict: InDoubt},
	{name: "an empty shard", logs: []string{"lead 6"}, verdict: Whole},
}

func (c salvageCase) plan(t *testing.T) (SalvagePlan, fragmentReader) {
	t.Helper()
	row := fsm.Replicas{InSync: slices.Clone(c.inSync), Epoch: cmp.Or(c.epoch, 1000), Alone: c.alone}
	logs := c.logs
	if c.inSync == nil {
		logs = slices.Repeat(logs, 2)
	}

	var scripts []*script
	var sources []Source
	for n, text := range logs {
		s := replayScript(t, text)
		scripts = append(scripts, s)
		sources = append(sources, Source{Store: uint64(n + 1), IsOwn: n == 0, Holes: s.Holes(), Extents: s.Extents(unsplit.ID)})
		if c.inSync == nil {
			row.InSync = append(row.InSync, uint64(n+1))
		}
	}
	if c.alter != nil {
		c.alter(sources)
	}

	k := unsplit
	if c.isSplit {
		k = splitOnce
	}
	return PlanSalvage(k, 0, row, sources), func(source int, q FragmentQuery) (FragmentPage, error) { return scripts[source].read(q) }
}

func TestSalvageCases(t *testing.T) {
	for _, c := range salvageCases {
		t.Run(c.name, func(t *testing.T) {
			plan, read := c.plan(t)
			if plan.Verdict != c.verdict || plan.Missing != c.missing {
				t.Errorf("the shard is %v with %d missing, want %v with %d", plan.Verdict, plan.Missing, c.verdict, c.missing)
			}
			if want := c.isCounted || c.verdict == Whole; plan.IsCounted != want {
				t.Errorf("IsCounted is %t, want %t", plan.IsCounted, want)
			}

			r, err := Salvaged(plan, read)
			if got := describeValues(r); err != nil || got != c.values {
				t.Errorf("it has %q (%v), want %q", got, err, c.values)
			}
		})
	}
}

func TestSalvageTakesATrimmedLogForNoBase(t *testing.T) {
	f := NewFragments(nil, scriptLimits, false)
	f.Replay(IDOf(unsplit, 0), parseChange(ID{}, "put", []string{"a:6.5"}))
	f.End()

	if got := f.Extents(unsplit.ID); len(got) != 1 || got[0].Above != parseNumber("6.4") {
		t.Errorf("the extents are %+v", got)
	}
}

// A follower that has missed a forgotten deletion needs a full copy, and the salvaged table must outrank deposed leaders.
func TestSalvageKeepsTheMarksOfTheTable(t *testing.T) {
	r, err := Salvaged(salvageCase{logs: []string{"lead 6; put a:6.1 -a:6.2; known 6.2; hole; put b:6.3; lead 7"}}.plan(t))

	want := Extent{Shard: r.id, Known: parseNumber("6.2"), High: parseNumber("6.3"), Forgot: parseNumber("6.2"), Epoch: 7}
	if got := r.table.extent(r.id); err != nil || got != want {
		t.Errorf("the table is %+v (%v), want %+v", got, err, want)
	}
}

func TestSalvageEndsAtAnyFailure(t *testing.T) {
	plan, read := salvageCase{logs: []string{"lead 6; put a:6.1 b:6.2 c:6.3; known 6.3; put d:6.4 e:6.5 f:6.6"}}.plan(t)
	failure := errors.New("failed")

	for failing := 1; ; failing++ {
		calls := 0
		call := func() error {
			if calls++; calls == failing {
				return failure
			}
			return nil
		}
		flakyRead := func(source int, q FragmentQuery) (FragmentPage, error) {
			page, _ := read(source, q)
			return page, call()
		}

		err := plan.Write(scriptLimits, flakyRead, func(Change) error { return call() })
		if calls < failing {
			break
		}
		if !errors.Is(err, failure) || calls != failing {
			t.Errorf("call %d has failed, and the merge ends with %v after %d calls", failing, err, calls)
		}
	}
}

func TestSalvageRefusesPagesThatRepeat(t *testing.T) {
	for _, text := range []string{"lead 6; put a:6.1 b:6.2 c:6.3; known 6.3", "lead 6; put a:6.1 b:6.2 c:6.3"} {
		plan, read := salvageCase{logs: []string{text}}.plan(t)
		_, err := Salvaged(plan, func(source int, q FragmentQuery) (FragmentPage, error) {
			q.Behind, q.Above = "", 0
			return read(source, q)
		})
		if !errors.Is(err, errBadPage) {
			t.Errorf("%s: the merge ends with %v", text, err)
		}
	}
}

func TestSalvageRefusesUncommittedEntriesInAPage(t *testing.T) {
	plan, read := salvageCase{logs: []string{"lead 6; put a:6.1; known 6.1; put b:6.2"}}.plan(t)
	_, err := Salvaged(plan, func(source int, q FragmentQuery) (FragmentPage, error) {
		q.UpTo = q.Extent.High
		return read(source, q)
	})
	if !errors.Is(err, errBadPage) {
		t.Errorf("the merge ends with %v", err)
	}
}

func TestSalvageReadsAnOpenReplicaOnlyAsItWas(t *testing.T) {
	for note, isRead := range map[string]bool{"put c:6.3": true, "known 6.2": false, "lead 7": false, "drop": false} {
		r := New(IDOf(unsplit, 0), nil, scriptLimits)
		r.Replay(Change{kind: put, entries: parseEntries([]string{"a:6.1", "b:6.2"}), known: parseNumber("6.1")})
		x, _ := r.Extent()

		words := strings.Fields(note)
		r.Replay(parseChange(r.id, words[0], words[1:]))
		page, err := r.ReadFragment(FragmentQuery{Extent: x, Part: r.id, UpTo: x.High})
		if (err == nil) != isRead || (isRead && len(page.Items) != 2) {
			t.Errorf("after %q, the page is %+v (%v)", note, page, err)
		}
	}
}

func TestSalvageIgnoresOpenTablesThatDoNotCount(t *testing.T) {
	for _, c := range []check{{}, {isStale: true}, {isSuperseded: true}, {isRebased: true}} {
		r := New(IDOf(unsplit, 0), nil, scriptLimits)
		r.Replay(Change{kind: lead, epoch: 6})
		r.check = c
		if _, exists := r.Extent(); exists != (c == check{}) {
			t.Errorf("a table with %+v has an extent: %t", c, exists)
		}
	}
}
