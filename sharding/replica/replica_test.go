package replica_test

import (
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestStories takes the steps of testdata, by which leaving out a rule loses data or misleads a
// client. It comes before the walks, so that TestRules seldom waits for those.
func TestStories(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no stories: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			u, steps := parse(t, string(text))
			if w := replay(u, steps); w.err != nil {
				t.Errorf("%v\n%s", w.err, story(u, steps))
			}
		})
	}
}

var firstSeed = flag.Uint64("seed", 0, "the first seed of TestWalks")

// TestWalks takes random steps. Each fourth walk ends in a calm, in which all must settle.
func TestWalks(t *testing.T) {
	walks := tier.Seeds(200, 600, 1_000_000)
	var sum world
	for k := range uint64(walks) {
		seed := *firstSeed + k
		w, u, steps := walk(seed, 300)
		if w.err == nil && seed%4 == 0 && !w.over {
			steps = append(steps, step{op: rest})
			_ = w.take(steps[len(steps)-1])
		}
		if w.err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, w.err, story(u, shrink(u, steps)))
		}
		sum.counts.writes += w.counts.writes
		sum.counts.reads += w.counts.reads
		sum.counts.joins += w.counts.joins
		sum.counts.deleted += w.counts.deleted
		sum.counts.crashes += w.counts.crashes
		sum.counts.splits += w.counts.splits
		sum.counts.outranked += w.counts.outranked
		sum.counts.blamed += w.counts.blamed
		sum.stale.add(w.stale)
	}
	t.Logf("%d walks: %+v, of stale tables: %+v", walks, sum.counts, sum.stale)
	if c := sum.stale; min(c.caughtUp, c.replaced, c.dropped) < walks/50 || c.split < walks/200 {
		t.Errorf("the walks do too little with stale tables: %+v", c)
	}
	if c := sum.counts; c.joins < walks/10 || c.deleted < walks/20 || c.reads < walks || c.splits < walks/10 || c.outranked < walks/50 || c.blamed < walks/100 {
		t.Errorf("the walks do too little: %+v", c)
	}
}

// walk takes random steps and returns those that it took.
func walk(seed uint64, length int) (*world, setup, []step) {
	r := rand.New(rand.NewPCG(seed, 7))
	u := setup{replicas: 2 + r.IntN(2), shards: 1 + r.IntN(8)/7}
	u.min = 1 + r.IntN(u.replicas)
	w := newWorld(u)
	deck := taste(r)
	var steps, routine []step
	for len(steps) < length && !w.over {
		s := w.choose(r, deck[r.IntN(len(deck))])
		switch {
		case len(routine) > 0 && r.IntN(5) > 0:
			s, routine = routine[0], routine[1:]
		case len(routine) == 0 && seed%3 == 0 && r.IntN(30) == 0:
			routine = w.powerCut(r)
		case len(routine) == 0 && seed%5 < 2 && r.IntN(20) == 0:
			routine = w.absence(r)
		case len(routine) == 0 && w.liar != "" && r.IntN(4) == 0:
			s = w.choose(r, compare)
		case len(routine) == 0 && seed%2 == 0 && r.IntN(12) == 0:
			routine = w.routine(r)
		}
		steps = append(steps, s)
		if w.take(s) != nil {
			break
		}
	}
	return w, u, steps
}

// taste returns the actions, each as often as a walk likes it.
func taste(r *rand.Rand) (t []op) {
	often := [ops]int{
		see: 60, write: 40, read: 15, weak: 4, answer: 40, send: 24, talk: 160, deliver: 40, join: 80, dropOut: 40, hand: 4, decide: 80, suspect: 5,
		plan: 12, crash: 8, start: 40, empty: 3, backup: 3, restore: 4, swap: 4, slow: 4, syncs: 10, clean: 16, trim: 8, recovers: 1, hold: 4, split: 2,
	}
	if r.IntN(3) > 0 {
		often[recovers] = 0
	}
	for o, n := range often {
		for range n * []int{1, 2, 4, 8}[r.IntN(4)] {
			t = append(t, op(o))
		}
	}
	return t
}

// routine returns what a leader does to bring a replica in, or what follows when another one leads.
func (w *world) routine(r *rand.Rand) []step {
	s := w.choose(r, join)
	n, shard, f := s.n, s.a, s.b
	if s.op != join {
		return nil
	}
	const all = 1 << 10
	key := w.keyIn(r, shard)
	if r.IntN(6) == 0 {
		return w.splitting(r, shard)
	}
	switch r.IntN(4) {
	case 0: // another one leads, and the old leader does not know it yet
		steps := []step{{suspect, n, f, 1, 0}, {see, f, 0, all, 0}, {write, f, key, r.IntN(2), 0}}
		for g := range nodes {
			if g != n && g != f {
				steps = append(steps, step{see, g, 0, all, 0}, step{talk, f, shard, g, 9})
			}
		}
		ask := []step{{read, n, key, 0, 0}, {write, n, key, 2, 0}}[r.IntN(2)]
		return append(steps, step{answer, f, shard, 0, 0}, ask, step{talk, n, shard, r.IntN(nodes), 1}, step{answer, n, shard, r.IntN(2), 0})
	case 1:
		id := int(storeOf(w.newest(), f))
		return []step{
			{see, n, 0, all, 0}, {hand, n, shard, id, 0}, {decide, 0, 0, 0, 0}, {see, f, 0, all, 0},
			{talk, f, shard, n, 9}, {see, n, 0, all, 0}, {talk, f, shard, n, 9}, {answer, f, shard, 0, 0},
		}
	}
	steps := []step{
		{see, n, 0, all, 0}, {see, f, 0, all, 0}, {talk, n, shard, f, 1 + r.IntN(5)}, {talk, n, shard, f, 9},
		{join, n, shard, f, 0}, {decide, 0, 0, 0, 0}, {see, n, 0, all, 0}, {answer, n, shard, 0, 0},
	}
	for range r.IntN(4) { // things that happen meanwhile
		who := []int{n, f}[r.IntN(2)]
		meanwhile := [][]step{
			{{crash, who, r.IntN(3), 0, 0}, {start, who, 0, 0, 0}},
			{{write, n, key, r.IntN(4), 0}},
			{{write, n, key, 1, 0}, {talk, n, shard, (n + 1) % nodes, 3}, {answer, n, shard, 0, 0}, {clean, who, shard, 0, 0}, {trim, who, 0, 0, 0}},
		}
		steps = slices.Insert(steps, 3+r.IntN(3), meanwhile[r.IntN(len(meanwhile))]...)
	}
	return steps
}

// keyIn returns a key of a shard.
func (w *world) keyIn(r *rand.Rand, shard int) int {
	width := len(keys) / len(w.shards(w.newest()))
	return shard*width + r.IntN(width)
}

// splitting returns what leads to a split, and what may follow.
func (w *world) splitting(r *rand.Rand, shard int) (steps []step) {
	const all = 1 << 10
	for i := range nodes {
		steps = append(steps, step{see, i, 0, all, 0})
	}
	rows := w.shards(w.newest())
	for n, row := range rows {
		for i := range nodes {
			steps = append(steps, step{talk, max(0, nodeOf(w.newest(), row.Leader)), n, i, 9})
		}
	}
	var holds []step
	for i := range nodes {
		holds = append(holds, step{op: hold, n: i})
	}
	leader, other := max(0, nodeOf(w.newest(), rows[shard].Leader)), 0
	if r.IntN(2) == 0 || len(keys) == len(rows) {
		steps = append(append(steps, holds...), step{op: split})
		for range r.IntN(4) {
			n := r.IntN(nodes)
			steps = append(steps, [][]step{{{see, n, 0, all, 0}}, {{crash, n, r.IntN(3), 0, 0}, {op: start, n: n}}, {{clean, n, 0, 0, 0}, {trim, n, 0, 0, 0}}}[r.IntN(3)]...)
		}
		return steps
	}
	// Two keys are written together just before the split. One part then gets another leader.
	for _, store := range rows[shard].InSync {
		if store != rows[shard].Leader {
			other = int(store)
		}
	}
	key := w.keyIn(r, shard)
	both, next := step{write, leader, key, 3, 0}, max(0, nodeOf(w.newest(), uint64(other)))
	nothing := []step{{hand, leader, shard, 0, 0}, {hand, leader, shard, 0, 0}, {op: decide}, {see, leader, 0, all, 0}} // the second one comes too late
	steps = append(nothing, steps...)
	if r.IntN(2) == 0 {
		steps = append(append(steps, both), holds...)
	} else {
		steps = append(append(steps, holds...), step{op: decide}, step{see, leader, 0, all, 0}, both)
	}
	steps = append(steps, step{op: split}, step{see, leader, 0, all, 0}, step{hand, leader, 2*shard + 1, other, 0}, step{op: decide})
	for _, n := range []int{next, leader} {
		steps = append(steps, step{see, n, 0, all, 0})
	}
	for i := range nodes {
		steps = append(steps, step{see, i, 0, all, 0}, step{talk, leader, 2 * shard, i, 9})
	}
	first := shard * len(keys) / len(rows)
	return append(steps, step{read, leader, first, 0, 0}, step{answer, leader, 2 * shard, 1, 0})
}

// choose gives an action numbers with which it mostly does something.
func (w *world) choose(r *rand.Rand, o op) step {
	now := w.newest()
	rows := w.shards(now)
	s := step{op: o, n: r.IntN(nodes), a: r.IntN(len(rows))}
	row := rows[s.a]
	leads := func() { // who believes that it leads, old leaders too
		for range nodes {
			if w.leading(s.n, s.a) != nil {
				return
			}
			s.n = (s.n + 1) % nodes
		}
	}
	switch o {
	case see:
		s.a, s.b = 0, []int{1, 1, 99}[r.IntN(3)]
	case write, read:
		leads()
		s.a = w.keyIn(r, s.a)
		if o == write {
			s.b = []int{0, 0, 0, 1, 1, 2, 3, 3}[r.IntN(8)]
		}
	case weak:
		s.a = r.IntN(len(keys))
	case answer:
		leads()
		s.b = r.IntN(5) / 4
	case recovers:
		s.a = r.IntN(12)
	case send, talk, join:
		leads()
		s.b = r.IntN(nodes)
		for range r.IntN(2 * nodes) { // rather a node that should join
			if s.b != s.n && slices.Contains(row.Target, w.nodes[s.b].name) && !slices.Contains(row.InSync, storeOf(now, s.b)) {
				break
			}
			s.b = (s.b + 1) % nodes
		}
		if s.b == s.n {
			s.b = (s.b + 1) % nodes
		}
		if o == talk {
			s.c = 1 + r.IntN(6)
		}
	case compare:
		s.n, s.b, s.c = max(0, nodeOf(now, row.Leader)), r.IntN(nodes), r.IntN(8)/7
		if r.IntN(4) == 0 {
			s.n = r.IntN(nodes)
		}
	case deliver:
		return w.chooseDelivery(r, s)
	case dropOut, hand:
		leads()
		if len(row.InSync) > 0 {
			s.b = int(row.InSync[r.IntN(len(row.InSync))])
		}
		if o == hand && r.IntN(2) == 0 {
			s.b = 0
		}
	case suspect:
		if n := nodeOf(now, row.Leader); n >= 0 && r.IntN(3) > 0 {
			s.n = n
		}
		s.a, s.b = r.IntN(nodes), r.IntN(2)
	case plan:
		s.n, s.b = 0, 1+r.IntN(1<<nodes-1)
		if strings.Count(strconv.FormatInt(int64(s.b), 2), "1") < max(2, w.min) {
			s.b = 1<<nodes - 1
		}
	case crash:
		s.a = r.IntN(4)
	case swap:
		s.a = r.IntN(nodes)
	}
	return s
}

func (w *world) chooseDelivery(r *rand.Rand, s step) step {
	if len(w.net) == 0 {
		return w.choose(r, talk)
	}
	j := r.IntN(len(w.net))
	s.n, s.a, s.c = w.net[j].from, w.net[j].to, []int{0, 0, 0, 0, 0, 1, 1, 2}[r.IntN(8)]
	for _, p := range w.net[:j] {
		if p.from == s.n && p.to == s.a {
			s.b++
		}
	}
	return s
}
