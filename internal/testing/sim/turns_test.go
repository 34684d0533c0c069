package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/listledger"
	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestTurns checks the guarantee of turns under every kind of fault, with one seed for every three of TestSeeds.
func TestTurns(t *testing.T) {
	onlyInSim(t)

	var mu sync.Mutex
	var sum sim.Stats
	seeds := max(1, simSeeds()/3)
	t.Run("all", func(t *testing.T) {
		for seed := *firstSeed; seed < *firstSeed+seeds; seed++ {
			t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
				t.Parallel()
				r := simulate(t, sim.Options{Seed: uint64(seed), Clients: sim.NoClients, Load: *loadTime, Turns: true, Batches: seed%2 == 1})
				requireNoViolations(t, r)

				mu.Lock()
				defer mu.Unlock()
				sum.Add(r.Stats)
			})
		}
	})

	s := sum.Turns
	t.Logf("%d seeds, %d faults, %d and %d layouts: %+v", seeds, sum.Faults, sum.Durable.MapLayouts, sum.Durable.DataLayouts, s)

	common := min(slices.Min(s.Repairs[:]), s.Requests, s.Timers, s.Alarms, s.Results, s.Reads, s.Refusals, s.Failures, s.Replays, s.Reused, s.Errors, s.UnknownApplied, s.Discarded, s.Overtaking)
	common = min(common, slices.Min(s.Late[:]))
	common = min(common, s.ToOtherGroups, s.Bookings.Least(), s.Bookings.Unknown, s.Carts.Overtaken)
	l := s.Listeners
	common = min(common, l.Opened, l.Frames, l.Delivered, l.CaughtUp, l.AcrossLeaders, l.ByProgram)
	common = min(common, s.Rounds.Batched, s.Rounds.Waited-s.Rounds.Batched, s.Rounds.Reordered)
	rare := min(s.Rounds.LostTogether, l.Lost, l.OfDeadNodes, s.OnLostState, s.Carts.Redeployed, sum.Durable.MapLayouts, sum.Durable.DataLayouts)
	isCaseMissed := (seeds >= 2 && common == 0) || (seeds >= 20 && rare == 0)
	if !t.Failed() && isCaseMissed {
		t.Error("one of these cases was never checked")
	}
}

// byPorcupine is its verdict on a history that is not linearizable, and not that on one which it cannot decide.
const byPorcupine = "operations is Illegal"

// plantedInTurns has the checks that must all see each bug.
var plantedInTurns = map[sim.Bug][]string{
	sim.BugEarlyResponse:    {byPorcupine, "no response is lost"},
	sim.BugDirtyRead:        {byPorcupine},
	sim.BugEarlyMessage:     {"only committed messages are sent"},
	sim.BugLostLeadersState: {byPorcupine, "a turn rests on the last one"},
	sim.BugLostReceipt:      {byPorcupine, "a request takes effect once"},
	sim.BugLostProxyReceipt: {byPorcupine, "a request takes effect once"},
	sim.BugMessageSentTwice: {"a message takes effect once"},
	sim.BugDroppedMessage:   {"every message takes effect"},
	sim.BugForbiddenSender:  {"only listed groups send"},
	sim.BugSwappedMessages:  {"messages keep their order"},
	sim.BugKeptReceipts:     {"nothing is left of messages"},
	sim.BugEarlyTimers:      {"no timer is early", "no alarm is early"},
	sim.BugUnlistedAlarm:    {"alarms are delivered"},
	sim.BugTornTurn:         {"a turn is atomic"},
	sim.BugUnknownAsFailed:  {byPorcupine, "a failed turn has no effect"},
	sim.BugChangingID:       {"a turn has one ID"},
	sim.BugRepeatedRepair:   {"a repair has exactly its effect"},
	sim.BugRetryDiscards:    {"a repair has exactly its effect"},
	sim.BugEarlyTask:        {"only committed tasks begin"},
	sim.BugSecondResult:     {"a task has exactly one result"},

	sim.BugKeptRound:     {"a turn leaves its round once"},
	sim.BugIgnoredLabels: {byPorcupine, "a turn is atomic"},

	sim.BugEarlyLateResponse: {"a late response comes from a committed turn"},
	sim.BugSecondResponse:    {"a deferred request has one response"},

	sim.BugEarlyPublish:   {"only committed frames are published", "only an outage closes a connection"},
	sim.BugGapAfterLeader: {"a listener gets everything once and in order"},
	sim.BugLostClosing:    {"a listener has exactly one closing turn"},
	sim.BugUncountedFrame: {"frames take effect once and in order"},

	sim.BugStaleShard:    {listledger.ListsAreComplete, listledger.ListsAreCurrent},
	sim.BugLostEntry:     {listledger.ListsAreComplete, listledger.CountsAreRight},
	sim.BugUnerasedEntry: {listledger.ErasuresAreWhole},

	sim.BugLiveSnapshot: {"all runs of a turn see one state"},
	sim.BugAnyVersion:   {"all runs of a turn go to one version"},
}

// needLostLeader are the bugs that show only when a leader is lost.
var needLostLeader = []sim.Bug{
	sim.BugEarlyResponse, sim.BugDirtyRead, sim.BugEarlyMessage, sim.BugLostLeadersState, sim.BugEarlyLateResponse, sim.BugEarlyTask,
	sim.BugEarlyPublish, sim.BugGapAfterLeader,
}

// plantedTurnOptions returns a run in which a bug has many occasions to show.
func plantedTurnOptions(bug sim.Bug, seed int) sim.Options {
	o := sim.Options{Seed: uint64(seed), Nodes: 3, Clients: sim.NoClients, Load: 20 * time.Second, Faults: []sim.FaultKind{}, Turns: true, Bug: bug}
	if slices.Contains(needLostLeader, bug) {
		o.Load, o.Faults = 40*time.Second, []sim.FaultKind{sim.Isolate}
	}
	if bug == sim.BugLostClosing {
		o.Faults = []sim.FaultKind{sim.PowerNode}
	}
	return o
}

func TestPlantedTurnBugs(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipWithRaceDetector(t)

	for _, bug := range sim.TurnBugs() {
		name := strings.ReplaceAll(string(bug), " ", "-")
		t.Run(name+"/batches", func(t *testing.T) { findTurnBug(t, bug, true) })
		if bug != sim.BugIgnoredLabels {
			t.Run(name+"/singly", func(t *testing.T) { findTurnBug(t, bug, false) })
		}
	}
}

func findTurnBug(t *testing.T, bug sim.Bug, hasBatches bool) {
	t.Parallel()
	checks := slices.Clone(plantedInTurns[bug])
	if len(checks) == 0 {
		t.Fatal("no check is named for it")
	}

	for try := 0; try < tries && len(checks) > 0; try++ {
		o := plantedTurnOptions(bug, 500+*firstSeed+try)
		o.Batches = hasBatches
		r := simulate(t, o)
		checks = slices.DeleteFunc(checks, func(check string) bool {
			by := seen(r.Violations, []string{check})
			t.Logf("try %d, %d runs in batches, %q: %s", try+1, r.Stats.Turns.Rounds.Batched, check, by)
			return by != ""
		})
	}
	if len(checks) > 0 {
		t.Errorf("not seen by %q with %d seeds", checks, tries)
	}
}
