package insync_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/keyvalue/store/internal/insync"
)

var now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func ago(d time.Duration) time.Time { return now.Add(-d) }

// settled returns a shard with nothing to do. Store 1 leads, 2 and 3 follow, and one of them is spare. Store 4 has no replica.
func settled() *insync.Shard {
	return &insync.Shard{
		Now: now, Memory: insync.Memory{LeadsSince: ago(time.Hour)},
		Self: 1, InSync: []uint64{1, 2, 3}, Targets: []uint64{1, 2, 3}, MinInSync: 2,
		Stores: []insync.Store{
			{Number: 1, Node: "n1"}, {Number: 2, Node: "n2", Streams: true}, {Number: 3, Node: "n3", Streams: true}, {Number: 4, Node: "n4"},
		},
		Patience: insync.MinPatience, MayHandOver: true, MayDrop: true,
	}
}

// A fact changes the settled shard.
type fact func(*insync.Shard)

func runsTurns(s *insync.Shard)       { s.RunsTurns = true }
func provisional(s *insync.Shard)     { s.IsProvisional = true }
func joining(s *insync.Shard)         { s.IsJoining = true }
func handingOver(s *insync.Shard)     { s.IsHandingOver = true }
func exhausted(s *insync.Shard)       { s.IsExhausted = true }
func unsent(s *insync.Shard)          { s.HasUnsent = true }
func splitExpected(s *insync.Shard)   { s.ExpectsSplit = true }
func held(s *insync.Shard)            { s.IsHeld = true }
func holdOverdue(s *insync.Shard)     { s.IsHoldOverdue = true }
func shuttingDown(s *insync.Shard)    { s.IsShuttingDown = true }
func storelessTarget(s *insync.Shard) { s.HasTargetWithoutStore = true }
func noHandOverLeft(s *insync.Shard)  { s.MayHandOver = false }
func noDropLeft(s *insync.Shard)      { s.MayDrop = false }
func noSpare(s *insync.Shard)         { s.MinInSync = len(s.InSync) }
func oneSuffices(s *insync.Shard)     { s.MinInSync = 1 }
func busyCluster(s *insync.Shard)     { s.Patience = 3 * time.Second }
func wasStuck(s *insync.Shard)        { s.Memory.Stuck = "n3" }
func committedMore(s *insync.Shard)   { s.Committed++ }

func targets(list ...uint64) fact { return func(s *insync.Shard) { s.Targets = list } }

func full(n int) fact      { return func(s *insync.Shard) { s.Stores[n-1].IsFull = true } }
func banned(n int) fact    { return func(s *insync.Shard) { s.Stores[n-1].IsBanned = true } }
func down(n int) fact      { return func(s *insync.Shard) { s.Stores[n-1].IsDown = true } }
func detached(n int) fact  { return func(s *insync.Shard) { s.Stores[n-1].Node = "" } }
func silent(n int) fact    { return func(s *insync.Shard) { s.Stores[n-1].Silence = time.Second } }
func unsteady(n int) fact  { return func(s *insync.Shard) { s.Stores[n-1].IsUnsteady = true } }
func streams(n int) fact   { return func(s *insync.Shard) { s.Stores[n-1].Streams = true } }
func needsCopy(n int) fact { return func(s *insync.Shard) { s.Stores[n-1].Streams = false } }
func caughtUp(n int) fact  { return func(s *insync.Shard) { s.Stores[n-1].MayJoin = true } }

func slow(n int) fact       { return func(s *insync.Shard) { s.Stores[n-1].IsSlow = true } }
func drained(n int) fact    { return func(s *insync.Shard) { s.Stores[n-1].IsDrained = true } }
func readmitted(n int) fact { return func(s *insync.Shard) { s.Stores[n-1].IsReadmitted = true } }

// leftOut has store 3 out of sync for being slow, although it has caught up.
func leftOut(s *insync.Shard) {
	s.InSync = []uint64{1, 2}
	s.Stores[2].IsSlow = true
	s.Stores[2].MayJoin = true
}

func behind(n int) fact { return func(s *insync.Shard) { s.Stores[n-1].MayJoin = false } }

func inSync(list ...uint64) fact { return func(s *insync.Shard) { s.InSync = list } }

func ledFor(d time.Duration) fact   { return func(s *insync.Shard) { s.Memory.LeadsSince = ago(d) } }
func proposed(d time.Duration) fact { return func(s *insync.Shard) { s.Memory.JoinProposed = ago(d) } }
func catchingUp(d time.Duration) fact {
	return func(s *insync.Shard) { s.Memory.CatchUpBegan = ago(d) }
}
func paused(d time.Duration) fact { return func(s *insync.Shard) { s.Memory.Paused = ago(d) } }
func waited(d time.Duration) fact { return func(s *insync.Shard) { s.Memory.WaitsSince = ago(d) } }

// awaits has an entry wait for some stores, since a moment ago.
func awaits(list ...uint64) fact {
	return func(s *insync.Shard) {
		s.Waits = true
		s.Awaited = list
		s.Memory.WaitsSince = ago(time.Millisecond)
	}
}

// An outcome changes the decision that proposes nothing, has no effect, and leaves the memory as it is.
type outcome func(*insync.Decision)

func renews(d *insync.Decision)          { d.Action = insync.Renew }
func bans(d *insync.Decision)            { d.Bans = true }
func endsProvisional(d *insync.Decision) { d.EndsProvisional = true }
func rests(d *insync.Decision)           { d.Rests = true }
func usesHandOver(d *insync.Decision)    { d.UsesHandOver = true }
func usesDrop(d *insync.Decision)        { d.UsesDrop = true }
func pauses(d *insync.Decision)          { d.Memory.Paused = now }
func beginsCatchUp(d *insync.Decision)   { d.Memory.CatchUpBegan = now }
func endsWait(d *insync.Decision)        { d.Memory.WaitsSince = time.Time{} }

func pausesLong(d *insync.Decision) {
	d.Memory.Paused = now
	d.Memory.ExtraPause = time.Second
}

func restartsWait(d *insync.Decision) {
	d.Memory.WaitsSince = now
	d.Memory.Committed++
}

func stuckOn(node string) outcome { return func(d *insync.Decision) { d.Memory.Stuck = node } }

func drops(n uint64) outcome { return func(d *insync.Decision) { d.Action, d.Store = insync.Drop, n } }
func leads(n uint64) outcome { return func(d *insync.Decision) { d.Action, d.Store = insync.Lead, n } }

func joins(n uint64) outcome {
	return func(d *insync.Decision) {
		d.Action, d.Store = insync.Join, n
		d.Memory.JoinProposed = now
		d.Memory.CatchUpBegan = time.Time{}
	}
}

type (
	given []fact
	then  []outcome
)

// decisions follows the order of the priorities. A row with "before" in its name has work for two of them.
var decisions = []struct {
	name  string
	given given
	then  then
}{
	{"a provisional leader waits", given{provisional, awaits(2)}, nil},
	{"a write ends that wait if one replica suffices", given{provisional, oneSuffices, awaits(2)}, then{endsProvisional}},
	{"so does an announced split", given{provisional, oneSuffices, splitExpected}, then{endsProvisional}},
	{"so does a hold", given{provisional, oneSuffices, held}, then{endsProvisional}},
	{"an idle provisional leader waits although one replica suffices", given{provisional, oneSuffices}, nil},
	{"a provisional leader remembers a stuck node", given{provisional, wasStuck}, nil},
	{"the check before a lost join", given{provisional, joining, proposed(3 * time.Second)}, nil},

	{"a proposed join is awaited", given{joining, proposed(time.Second), wasStuck}, nil},
	{"a lost join is settled", given{joining, proposed(3 * time.Second)}, then{renews}},
	{"a proposed join before a full disk", given{joining, proposed(time.Second), full(2)}, nil},

	{"a full follower is dropped", given{full(2)}, then{drops(2)}},
	{"a full follower stays if it is needed", given{full(2), noSpare}, then{rests}},
	{"a full leader hands over", given{full(1), needsCopy(2)}, then{pauses, leads(3)}},
	{"a full leader needs a follower that streams", given{full(1), needsCopy(2), needsCopy(3)}, then{rests}},
	{"a full leader drops a follower that keeps its writes from draining", given{full(1), awaits(3), silent(3)}, then{pauses, drops(3), bans}},
	{"a full disk before a silent follower", given{full(2), awaits(3), silent(3)}, then{drops(2)}},

	{"a silent follower is dropped and banned", given{awaits(2, 3), silent(3)}, then{drops(3), bans}},
	{"so is one without a node", given{awaits(3), detached(3)}, then{drops(3), bans}},
	{"so is one that responds but accepts nothing", given{awaits(3), waited(3 * time.Second)}, then{drops(3), bans}},
	{"a commit ends a standstill", given{awaits(3), waited(3 * time.Second), committedMore}, then{restartsWait, rests}},
	{"idle time is no standstill", given{waited(time.Minute)}, then{endsWait, rests}},
	{"a silent follower stays while no write waits", given{silent(3)}, then{rests}},
	{"a busy cluster is more patient", given{awaits(3), silent(3), waited(3 * time.Second), busyCluster}, then{rests}},
	{"a slow follower that is needed gets more time", given{awaits(3), silent(3), slow(3), noSpare}, then{rests}},
	{"a silent follower that is needed is stuck", given{awaits(3), silent(3), noSpare}, then{stuckOn("n3"), rests}},
	{"a stuck store may have no node", given{awaits(3), detached(3), noSpare}, then{stuckOn("a removed node"), rests}},
	{"a node that responds is no longer stuck", given{wasStuck}, then{stuckOn(""), rests}},
	{"a leader with a slow disk hands over at once", given{awaits(1), silent(1), banned(2)}, then{leads(3)}},
	{"it stays if all others are banned", given{awaits(1), silent(1), banned(2), banned(3)}, then{rests}},
	{"a silent follower before a shutdown", given{awaits(3), silent(3), shuttingDown}, then{drops(3), bans}},

	{"a shutdown hands over", given{shuttingDown}, then{pauses, leads(2)}},
	{"not to a node that is down", given{shuttingDown, down(2)}, then{pauses, leads(3)}},
	{"not to a banned store", given{shuttingDown, banned(2), banned(3)}, nil},
	{"only when the writes have drained", given{shuttingDown, awaits(2)}, then{pauses}},
	{"only during a pause", given{shuttingDown, paused(500 * time.Millisecond)}, nil},
	{"a hold counts as a pause", given{shuttingDown, paused(500 * time.Millisecond), held}, then{leads(2)}},
	{"so does a proposed hand-over", given{shuttingDown, paused(500 * time.Millisecond), handingOver}, then{leads(2)}},
	{"a shutdown before a split", given{shuttingDown, splitExpected, needsCopy(3), silent(3)}, then{pauses, leads(2)}},

	{"a split drops an absent follower", given{splitExpected, needsCopy(3), silent(3)}, then{drops(3)}},
	{"not one that responds", given{splitExpected, needsCopy(3)}, then{rests}},
	{"not one that streams", given{splitExpected, silent(3)}, then{rests}},
	{"not one that is needed", given{splitExpected, needsCopy(3), silent(3), noSpare}, then{rests}},
	{"an absent follower stays without a split", given{needsCopy(3), silent(3)}, then{rests}},
	{"an absent follower before a hold", given{splitExpected, needsCopy(3), silent(3), held}, then{drops(3)}},

	{"a hold is awaited", given{held}, nil},
	{"an overdue hold is ended", given{held, holdOverdue}, then{renews}},
	{"a hold before a join", given{held, targets(1, 2, 4), caughtUp(4)}, nil},
	{"a hold before a slow follower", given{held, slow(3)}, nil},

	{"a slow follower is dropped", given{slow(3)}, then{drops(3)}},
	{"not if minInSync needs it", given{slow(3), noSpare}, then{rests}},
	{"not if one copy would remain", given{slow(2), oneSuffices, inSync(1, 2), targets(1, 2)}, then{rests}},
	{"not if another is slow too", given{slow(2), slow(3), oneSuffices}, then{rests}},
	{"not if another is down", given{slow(3), down(2)}, then{rests}},
	{"not if another is silent", given{slow(3), silent(2)}, then{rests}},
	{"not if another is about to be dropped", given{slow(3), targets(1, 3), oneSuffices}, then{drops(2), usesDrop}},
	{"not while it is readmitted", given{slow(3), readmitted(3)}, then{rests}},
	{"a slow follower before a hand-over", given{slow(3), targets(2, 1, 3)}, then{drops(3)}},
	{"a slow follower before a join", given{slow(3), targets(1, 2, 3, 4), caughtUp(4)}, then{drops(3)}},
	{"a slow leader hands over, in a longer pause", given{slow(1)}, then{pausesLong, usesHandOver, leads(2)}},
	{"it stays if it is needed", given{slow(1), noSpare}, then{rests}},
	{"a slow store stays out, and is watched", given{leftOut}, nil},
	{"no write pauses for it", given{leftOut, behind(3), catchingUp(2 * time.Second)}, nil},
	{"nor for its copy", given{leftOut, behind(3), needsCopy(3), catchingUp(2 * time.Second)}, nil},
	{"it joins if another is down", given{leftOut, oneSuffices, down(2)}, then{joins(3)}},
	{"also if it is banned", given{leftOut, oneSuffices, down(2), banned(3)}, then{joins(3)}},
	{"it joins if another is full", given{leftOut, full(2)}, then{joins(3)}},
	{"or silent, and no write fails meanwhile", given{leftOut, awaits(2), silent(2)}, then{joins(3)}},
	{"it joins before a drop would leave one copy", given{leftOut, oneSuffices, awaits(2), silent(2)}, then{joins(3)}},
	{"unless that takes too long", given{leftOut, behind(3), oneSuffices, awaits(2), silent(2), waited(3 * time.Second)}, then{drops(2), bans}},
	{"it joins if another accepts nothing", given{leftOut, awaits(2), waited(3 * time.Second), func(s *insync.Shard) { s.Memory.Stuck = "n2" }}, then{joins(3)}},
	{"writes fail if it does not join in time", given{leftOut, behind(3), needsCopy(3), awaits(2), silent(2), waited(3 * time.Second)}, then{stuckOn("n2")}},
	{"it joins if another target is drained", given{leftOut, drained(2)}, then{joins(3)}},
	{"but not for its own drain", given{leftOut, drained(3)}, nil},
	{"it joins if it is readmitted", given{leftOut, readmitted(3)}, then{joins(3)}},
	{"writes pause longer if it is needed", given{leftOut, behind(3), down(2), catchingUp(2 * time.Second)}, then{pausesLong}},
	{"a slow first target does not take over, and is watched", given{slow(2), readmitted(2), targets(2, 1, 3)}, nil},
	{"the next target does", given{leftOut, targets(3, 2, 1)}, then{pauses, usesHandOver, leads(2)}},
	{"a move ends without a slow target", given{leftOut, inSync(1, 2, 4), targets(1, 3, 4)}, then{drops(2), usesDrop}},
	{"but not before that has a copy", given{leftOut, behind(3), needsCopy(3), inSync(1, 2, 4), targets(1, 3, 4)}, nil},

	{"a target that has caught up joins", given{targets(1, 2, 4), caughtUp(4), catchingUp(time.Second)}, then{joins(4)}},
	{"a banned target waits", given{targets(1, 2, 4), caughtUp(4), banned(4)}, nil},
	{"a banned target joins if no replica is spare", given{targets(1, 2, 4), caughtUp(4), banned(4), noSpare}, then{joins(4)}},
	{"a full target waits", given{targets(1, 2, 4), caughtUp(4), full(4)}, nil},
	{"a full target joins if the others are too few", given{targets(1, 2, 4), caughtUp(4), full(4), full(3), noSpare}, then{joins(4)}},
	{"a target begins to catch up", given{targets(1, 2, 4), streams(4)}, then{beginsCatchUp}},
	{"it gets a second for that", given{targets(1, 2, 4), streams(4), catchingUp(time.Second)}, nil},
	{"then writes pause for it", given{targets(1, 2, 4), streams(4), catchingUp(2 * time.Second)}, then{pauses}},
	{"but not if it is silent", given{targets(1, 2, 4), streams(4), catchingUp(2 * time.Second), silent(4)}, nil},
	{"a join before a new epoch", given{targets(1, 2, 4), caughtUp(4), exhausted}, then{joins(4)}},

	{"a running turn keeps a leader that could stay", given{runsTurns, targets(2, 1, 3)}, then{}},
	{"not one that must go", given{runsTurns, targets(2, 3)}, then{pauses, usesHandOver, leads(2)}},
	{"nor a drained one", given{runsTurns, drained(1), targets(2, 1, 3)}, then{pauses, usesHandOver, leads(2)}},
	{"nor a slow one", given{runsTurns, slow(1)}, then{pausesLong, usesHandOver, leads(2)}},
	{"an exhausted epoch is renewed", given{exhausted}, then{leads(1)}},
	{"a new epoch before a missing target", given{exhausted, targets(1, 2, 4)}, then{leads(1)}},

	{"the old replica stays until the new one is in sync", given{targets(1, 2, 4)}, nil},
	{"also if the new node has no store", given{targets(1, 2), storelessTarget}, nil},
	{"a store without a node is dropped meanwhile", given{targets(1, 2, 4), detached(3)}, then{drops(3)}},
	{"unless it is needed", given{targets(1, 2, 4), detached(3), noSpare}, nil},
	{"a shard without targets stays", given{targets()}, nil},
	{"a missing target before a hand-over", given{targets(2, 1, 4)}, nil},

	{"the first target takes over", given{targets(2, 1, 3)}, then{pauses, usesHandOver, leads(2)}},
	{"after the writes have drained", given{targets(2, 1, 3), awaits(3)}, then{pauses, usesHandOver}},
	{"a pause counts against the pacing once", given{targets(2, 1, 3), paused(100 * time.Millisecond)}, then{leads(2)}},
	{"hand-overs are paced", given{targets(2, 1, 3), noHandOverLeft}, nil},
	{"a new leader keeps the shard for a while", given{targets(2, 1, 3), ledFor(time.Second)}, nil},
	{"a target that needs a copy does not take over", given{targets(2, 1, 3), needsCopy(2)}, nil},
	{"nor does a silent one", given{targets(2, 1, 3), silent(2)}, nil},
	{"a full one is dropped instead", given{targets(2, 1, 3), full(2)}, then{drops(2)}},
	{"an unsteady target does not take over", given{targets(2, 1, 3), unsteady(2)}, nil},
	{"it does if a replica waits to be dropped", given{targets(2, 3), unsteady(2)}, then{pauses, usesHandOver, leads(2)}},
	{"a hand-over before a drop", given{targets(2, 1)}, then{pauses, usesHandOver, leads(2)}},

	{"a surplus replica is dropped", given{targets(1, 2)}, then{drops(3), usesDrop}},
	{"drops are paced", given{targets(1, 2), noDropLeft}, nil},
	{"a surplus replica stays if it is needed", given{targets(1, 2), noSpare}, nil},

	{"a settled shard rests", nil, then{rests}},
	{"not while it has something to send", given{unsent}, nil},
}

func (g given) shard() *insync.Shard {
	s := settled()
	for _, apply := range g {
		apply(s)
	}
	return s
}

func TestDecide(t *testing.T) {
	for _, row := range decisions {
		t.Run(row.name, func(t *testing.T) {
			s := row.given.shard()
			want := insync.Decision{Memory: s.Memory}
			for _, apply := range row.then {
				apply(&want)
			}

			if got := insync.Decide(s); got != want {
				t.Errorf("decided\n%+v\nwant\n%+v", got, want)
			}
			if !reflect.DeepEqual(s, row.given.shard()) {
				t.Errorf("the facts were changed to %+v", s)
			}
		})
	}
}

// Decide runs for every active shard, twenty times a second.
func TestDecideDoesNotAllocate(t *testing.T) {
	s := settled()
	if n := testing.AllocsPerRun(100, func() { insync.Decide(s) }); n != 0 {
		t.Errorf("%v allocations for a settled shard", n)
	}
}
