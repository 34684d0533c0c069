package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// tries is how many seeds a planted bug may take to be seen. The schedules
// are made so that the first one should do.
const tries = 4

type plantedBug struct {
	bug    sim.Bug
	faults []sim.FaultKind
	seenBy []string
}

// planted is how each bug is looked for: under which faults, and which of the
// checks have to see it.
var planted = []plantedBug{
	{sim.BugLostWrites, []sim.FaultKind{sim.PowerAll}, []string{"I3 committed stays", "I3 acked write", "state goes back"}},
	{sim.BugStaleRead, []sim.FaultKind{sim.SlowNet, sim.Isolate}, []string{"strong read"}},
	{sim.BugStaleRead, []sim.FaultKind{sim.SlowNet, sim.Isolate}, []string{"linearizability"}},
	{sim.BugDroppedWrite, []sim.FaultKind{}, []string{"I3 acked write"}},
	{sim.BugDroppedWrite, []sim.FaultKind{}, []string{"linearizability"}},
	{sim.BugForgottenRequest, []sim.FaultKind{}, []string{"write applied once"}},
	{sim.BugRefusedApplied, []sim.FaultKind{}, []string{"refused write"}},
	{sim.BugDoubleLaunch, []sim.FaultKind{sim.EndInstance}, []string{"launches are wanted"}},
	{sim.BugAboveMax, []sim.FaultKind{sim.EndInstance}, []string{"I7 limits"}},
	{sim.BugNoCooldown, []sim.FaultKind{}, []string{"I9 cooldown"}},
	{sim.BugNoWindow, []sim.FaultKind{}, []string{"same decisions"}},
	{sim.BugEarlyStart, []sim.FaultKind{}, []string{"claim before launch"}},
	{sim.BugCorruptRow, []sim.FaultKind{}, []string{"I2 equal states"}},
	{sim.BugOtherSnapshot, []sim.FaultKind{}, []string{"I2 equal states"}},
	{sim.BugLeftOver, []sim.FaultKind{}, []string{"orphan"}},
	{sim.BugEarlyEnd, []sim.FaultKind{sim.NewVersion}, []string{"updates keep capacity"}},
	{sim.BugRepeatedRun, []sim.FaultKind{sim.NewVersion}, []string{"runFirst once"}},
	{sim.BugWrongClocks, []sim.FaultKind{}, []string{"log time"}},
	{sim.BugLostRecords, []sim.FaultKind{sim.PowerAll}, []string{"linearizability: register key"}},
	{sim.BugSelfVouching, nil, []string{keysSurvive}},
	{sim.BugSilentForgetting, nil, []string{multiConverges}},
	{sim.BugKeptOrigin, nil, []string{multiConverges}},
	{sim.BugCachedKeys, []sim.FaultKind{}, []string{"linearizability: register key"}},
	{sim.BugAgeless, []sim.FaultKind{sim.Isolate, sim.RaftCut}, []string{"weak read of a key"}},
	{sim.BugForgedTrail, []sim.FaultKind{}, []string{"audit trail"}},
	{sim.BugRepeatedWrites, []sim.FaultKind{}, []string{"linearizability: register key"}},
	{sim.BugTornTransaction, []sim.FaultKind{}, []string{"linearizability: register pair-of-keys"}},
	{sim.BugIgnoredWatch, []sim.FaultKind{}, []string{"linearizability: register pair-of-keys"}},
	{sim.BugSilentFollower, []sim.FaultKind{}, []string{"status names trouble"}},
	{sim.BugStuckProblem, []sim.FaultKind{}, []string{"status clears"}},
	{sim.BugUndoneWatch, []sim.FaultKind{sim.NewVersion}, []string{"rejected stays away"}},
	{sim.BugRepeatedStart, []sim.FaultKind{}, []string{"cron starts once"}},
	{sim.BugSkippedStart, []sim.FaultKind{}, []string{"cron skips nothing silently"}},
	{sim.BugSharedVolume, []sim.FaultKind{}, []string{"volume has one user"}},
	{sim.BugRecreatedVolume, []sim.FaultKind{}, []string{"volume created once"}},
	{sim.BugRetiredCopy, []sim.FaultKind{}, []string{"volume is the newest"}},
	{sim.BugIncompleteMove, []sim.FaultKind{}, []string{"volume keeps its data"}},
	{sim.BugMembersStopTogether, []sim.FaultKind{}, []string{"set members stop in turn"}},
	{sim.BugUpdateSpreads, []sim.FaultKind{}, []string{"set gives a bad version to one member"}},
	{sim.BugUnaskedInstances, nil, []string{"repairs keep what serves"}},
	{sim.BugEarlyRetirement, nil, []string{"repairs keep what serves"}},
	{sim.BugUnseenRequests, nil, []string{"repairs keep what serves"}},
	{sim.BugImaginedRequests, nil, []string{"repairs happen"}},
	{sim.BugNoDetour, nil, []string{"keys take a detour"}},
	{sim.BugSilentLinks, nil, []string{"status names trouble"}},
	{sim.BugBlamedLink, nil, []string{"status blames no working link"}},
	{sim.BugSilentDisks, nil, []string{"status names trouble"}},
}

// repairs are the faults under which the bugs of repairs show.
var repairs = map[sim.Bug]sim.Repair{
	sim.BugUnaskedInstances: {Agent: sim.Dead},
	sim.BugEarlyRetirement:  {Agent: sim.Frozen},
	sim.BugUnseenRequests:   {Instance: sim.Slow},
	sim.BugImaginedRequests: {Instance: sim.Frozen},
	sim.BugNoDetour:         {Link: sim.Dead, Wire: betweenFollowers},
	sim.BugSilentLinks:      {Link: sim.Frozen, Wire: betweenFollowers},
	sim.BugBlamedLink:       {Agent: sim.Dead},
	sim.BugSilentDisks:      {Disk: sim.Frozen},
}

func TestPlantedBugs(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipWithRaceDetector(t)
	for _, p := range planted {
		t.Run(strings.ReplaceAll(string(p.bug), " ", "-")+"/"+strings.ReplaceAll(p.seenBy[0], " ", "-"), func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(tries) {
				o := sim.Options{Seed: 500 + seed, Nodes: 3, Load: 25 * time.Second, ConvergeWithin: 15 * time.Second, Faults: p.faults, Bug: p.bug, Migrations: p.bug == sim.BugRepeatedRun, Keyspace: strings.Contains(p.seenBy[0], "key")}
				if strings.HasPrefix(p.seenBy[0], "status") {
					o.Outage, o.Load, o.ConvergeWithin = sim.PowerNode, 5*time.Second, time.Minute
				}
				if strings.HasPrefix(p.seenBy[0], "cron") {
					o.Crons, o.Clients, o.Load, o.ConvergeWithin = true, sim.NoClients, 70*time.Second, 2*time.Minute
				}
				if strings.HasPrefix(p.seenBy[0], "volume") {
					o.Volumes, o.Clients, o.Load = true, sim.NoClients, 2*time.Minute
				}
				if strings.HasPrefix(p.seenBy[0], "set") {
					o.Sets, o.Clients, o.Load, o.ConvergeWithin = true, sim.NoClients, 4*time.Minute, time.Minute
				}
				if fault, is := repairs[p.bug]; is {
					o = repairOptions(int(o.Seed), fault)
					o.Bug = p.bug
				}
				if p.bug == sim.BugSelfVouching {
					o = powerCutOptions(int(o.Seed))
					o.Bug = p.bug
				}
				if p.seenBy[0] == multiConverges {
					o = multiDiskOptions(int(2*o.Seed + 1)) // a reverted disk
					o.Bug = p.bug
				}
				if p.bug == sim.BugUndoneWatch {
					o.Leaks, o.ConvergeWithin = true, time.Minute
				}

				r := simulate(t, o)
				if by := seen(r.Violations, p.seenBy); by != "" {
					t.Logf("seen with seed %d of %d: %s", seed+1, tries, by)
					return
				}
				t.Logf("seed %d: not seen; violations: %q", seed+1, r.Violations)
			}
			t.Errorf("%q was planted and not seen by %q with %d seeds", p.bug, p.seenBy, tries)
		})
	}
}

// seen returns the first violation that one of the checks has found.
func seen(violations, checks []string) string {
	for _, v := range violations {
		for _, c := range checks {
			if strings.Contains(v, c) {
				return v
			}
		}
	}
	return ""
}

func TestEveryBugIsLookedFor(t *testing.T) {
	for _, b := range sim.Bugs() {
		if !slices.ContainsFunc(planted, func(p plantedBug) bool { return p.bug == b }) {
			t.Errorf("no test plants %q", b)
		}
	}
}
