package scaling_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling"
)

// withAndWithoutVolumes runs a test on a settled set of each kind.
func withAndWithoutVolumes(t *testing.T, test func(w *setWorld)) {
	t.Run("volumes", func(t *testing.T) { test(newSetWorld(t, nil)) })
	t.Run("no volumes", func(t *testing.T) { test(newSetWorld(t, withoutVolumes)) })
}

func TestSetStartsTogetherAndApart(t *testing.T) {
	for _, edit := range []func(*fsm.Template){nil, withoutVolumes} {
		w := newUnstartedSet(t, good, edit)
		w.must(t, privateNode("n0", "a"))
		w.tick()

		zones := []string{w.instance(db1).Zone, w.instance(db2).Zone, w.instance(db3).Zone}
		if !slices.Equal(zones, []string{"a", "b", "c"}) {
			t.Errorf("one pass has placed the members in the zones %q", zones)
		}
	}
}

func TestSetLeavesAMemberWithoutANodeRatherThanShareOne(t *testing.T) {
	for _, edit := range []func(*fsm.Template){nil, withoutVolumes} {
		w := newUnstartedSet(t, good, edit)
		w.markDown("n3")
		w.run(time.Minute)
		w.wantVersions(1, 1, 0)
		w.contains(w.explain(db3), "n1, n2 are taken by another member of set db")
		w.refuses(fsm.LaunchInstances{Group: db3, Term: fsmtest.Term, Launches: []fsm.Launch{{ID: "x", Node: "n1"}}}, "has member shop-db1 of set db")
	}
}

func TestSetIsUpdatedInTurnAndThePrimaryLast(t *testing.T) {
	withAndWithoutVolumes(t, func(w *setWorld) {
		w.deploy(good)
		w.tick()
		w.contains(w.State().LastRollout(db1).Waiting, "member shop-db2 of set db is updated first")
		w.settle()
		w.wantStopped(db2, db3, db1)
		w.wantVersions(2, 2, 2)
		if w.failovers != 1 {
			w.t.Errorf("%d failovers, want 1", w.failovers)
		}

		w.Must(fsm.RestartGroup{Group: db1}, fsm.RestartGroup{Group: db2}, fsm.RestartGroup{Group: db3})
		w.settle()
		w.wantStopped(db1, db3, db2)

		w.Must(fsm.RollBackGroup{Group: db1}, fsm.RollBackGroup{Group: db2}, fsm.RollBackGroup{Group: db3})
		w.run(2 * time.Second)
		w.crash(db3) // a rollback that waits restarts the release that it has
		w.run(10 * time.Second)
		if got := w.instance(db3).Version; got != 2 {
			w.t.Errorf("the waiting member runs v%d after its crash", got)
		}
		w.settle()
		w.wantVersions(1, 1, 1)
	})
}

func TestSetGetsANewSecretInTurn(t *testing.T) {
	w := newUnstartedSet(t, good, nil)
	w.must(t, fsm.CloseCluster{Key: make([]byte, 32), DataKey: "k"}, fsm.PutSecret{Secret: "db", Key: "k", Sealed: []byte("first")})
	w.edit = func(t *fsm.Template) { t.Secrets = map[string]fsm.SecretUse{"DB": {Secret: "db"}} }
	w.deploy(good)
	w.settle()
	w.stopped = nil

	w.must(t, fsm.PutSecret{Secret: "db", Key: "k", Sealed: []byte("second")})
	w.settle()
	w.wantStopped(db2, db3, db1)
}

func TestSetWaitsForTheBakeWithoutACatchUpCheck(t *testing.T) {
	w := newSetWorld(t, func(t *fsm.Template) { t.TrafficCheck, t.CatchUpCheck = nil, nil })
	w.crash(db3)
	w.until("it is healthy again", func() bool { return w.instance(db3).Serves() })
	w.must(t, fsm.DrainNode{Node: "n2", Drain: true})

	if wake, want := w.plan().Wake, w.now.Add(10*time.Second); !wake.Equal(want) {
		t.Errorf("the plan wakes at %v, want %v", wake, want)
	}
	w.contains(w.explain(db2), "it waits for its turn: member shop-db3 of set db has not been healthy for 10s yet")
	w.run(10 * time.Second)
	w.wantStopped(db2)
}

func TestSetGivesAVersionThatExitsToOneMember(t *testing.T) {
	withAndWithoutVolumes(t, func(w *setWorld) {
		w.deploy(exits)
		w.settle()
		w.wantStopped(db2)
		w.wantVersions(1, 1, 1)
		for _, name := range []string{db1, db3} {
			w.contains(w.State().LastRollout(name).Outcome, "not started, because the update of member shop-db2 failed")
		}
	})
}

func TestSetGivesAVersionThatNeverCatchesUpToOneMember(t *testing.T) {
	w := newSetWorld(t, nil)
	w.deploy(neverCatchesUp)
	w.run(20 * time.Minute)
	if r := w.State().LastRollout(db3); r.State != fsm.RolloutRunning || r.Waiting != "member shop-db2 of set db has not passed its catch-up check" {
		t.Errorf("the waiting rollout is %+v", r)
	}

	w.crash(db3)
	w.refuses(fsm.LaunchInstances{Group: db3, Term: fsmtest.Term, Launches: []fsm.Launch{{ID: "x", Node: "n3"}}}, "cannot launch shop-db3 v2 yet")
	w.run(time.Minute)
	w.wantVersions(1, 2, 1)

	w.deploy(good)
	w.settle()
	w.wantStopped(db2, db2, db3, db1)
	w.wantVersions(3, 3, 3)
}

func TestSetEndsTheWaitingUpdatesWithARollback(t *testing.T) {
	for _, after := range []time.Duration{12 * time.Second, time.Minute} { // during the rollout, and after its success
		w := newSetWorld(t, nil)
		w.deploy(neverCatchesUp)
		w.run(after)
		w.must(t, fsm.RollBackGroup{Group: db2})
		w.settle()
		w.wantStopped(db2, db2)
		w.contains(w.State().LastRollout(db3).Outcome, "the update of member shop-db2 was rolled back")
	}
}

func TestSetMemberThatAUserStopsStartsTheWaitingVersion(t *testing.T) {
	w := newSetWorld(t, nil)
	w.deploy(neverCatchesUp)
	w.run(time.Minute)
	w.must(t, fsm.StopInstances{Instances: []string{w.instance(db3).ID}})
	w.run(time.Minute)
	w.wantVersions(1, 2, 2)
}

func TestSetKeepsTheTurnBetweenStopAndLaunch(t *testing.T) {
	w := newSetWorld(t, nil)
	w.deploy(good)
	w.tick()
	w.crash(db1)
	w.run(10 * time.Second)
	w.wantVersions(1, 2, 1)
}

func TestSetGivesTheTurnToAMemberThatIsStoppingAlready(t *testing.T) {
	w := newSetWorld(t, nil)
	w.must(t, fsm.RestartGroup{Group: db3})
	w.tick()
	w.crash(db2)
	w.now = w.now.Add(time.Second)
	w.deploy(neverCatchesUp)
	w.run(time.Minute)
	w.wantVersions(1, 1, 2)
}

func TestSetThatIsDownGetsAFix(t *testing.T) {
	w := newSetWorld(t, nil)
	w.crashing = "*"
	w.run(time.Minute)
	w.deploy(good)
	w.run(5 * time.Second)
	w.wantVersions(2, 2, 2)
}

func TestSetThatNeverServedGetsAFix(t *testing.T) {
	w := newUnstartedSet(t, neverCatchesUp, nil)
	w.settle()
	w.deploy(good)
	w.run(12 * time.Second)
	w.wantVersions(2, 2, 2)
}

func TestSetRepairsABrokenMemberOutOfTurn(t *testing.T) {
	w := newSetWorld(t, nil)
	w.markDown("n3")
	sick := w.instance(db2)
	w.report(sick, fsm.InstanceReport{Health: fsm.Unhealthy})
	w.run(time.Minute)
	if i := w.instance(db2); i.ID == sick.ID || !i.Serves() {
		t.Errorf("it was not replaced: %s", w.explain(db2))
	}
}

func TestSetStopsNothingForARowThatOutlivedItsMachine(t *testing.T) {
	w := newSetWorld(t, nil)
	w.markDown("n3")
	w.deploy(good)
	w.must(t, fsm.DrainNode{Node: "n2", Drain: true})
	w.run(time.Minute)
	w.contains(w.explain(db1), "member shop-db3 of set db is updated first, but is on node n3, which is down")

	w.silent["n3"] = true // it has yet to report that the process is gone
	w.reboot("n3")
	w.run(9 * time.Second)
	w.wantStopped()
}

func TestSetStopsNothingAfterTheRebootOfADrainingNode(t *testing.T) {
	w := newSetWorld(t, nil)
	w.crash(db1)
	w.Must(fsm.DrainNode{Node: "n3", Drain: true})
	w.until("db1 has almost caught up", func() bool {
		return w.instance(db1).Serves() && w.now.Sub(w.instance(db1).Since) >= catchUpTime-time.Second
	})

	w.silent["n3"] = true
	w.reboot("n3")
	w.now = w.now.Add(5 * time.Second)
	w.report(w.instance(db1), fsm.InstanceReport{CatchUp: fsm.CheckPassing})
	if lag, _ := w.State().MemberLag(w.group(db3), w.now); lag == "" {
		t.Error("the member counts as caught up before its node has reported")
	}
	if n := w.node("n3"); !n.Drain.Since.Before(n.Since) {
		t.Errorf("the drain has lost its beginning: %+v", n)
	}
}

func TestSetStopsNothingWhileANodeIsSilentOrShutsDown(t *testing.T) {
	w := newSetWorld(t, nil)
	w.silent["n3"], w.avoid = true, map[string]string{"n3": "does not respond"}
	w.must(t, fsm.RestartGroup{Group: db2})
	w.now = w.now.Add(time.Second)
	w.run(5 * time.Second)
	w.contains(w.State().LastRollout(db2).Waiting, "node n3 of member shop-db3 does not respond")

	w.avoid = nil
	w.must(t, fsm.NodeStopping{Node: "n3", Incarnation: 1})
	w.run(5 * time.Second)
	w.contains(w.State().LastRollout(db2).Waiting, "is on node n3, which is shutting down")
	w.wantStopped()
}

func TestSetHasTheNodesOfTheOthersAskedBeforeAStop(t *testing.T) {
	w := newSetWorld(t, nil)
	w.must(t, fsm.DrainNode{Node: "n2", Drain: true})
	if got := w.plan().Targets(); !slices.Equal(got, []string{"n1", "n3"}) {
		t.Errorf("the reconciler asks %v", got)
	}
}

func TestSetRefusesTheSecondStopOfAnEntry(t *testing.T) {
	w := newSetWorld(t, nil)
	both := []string{w.instance(db2).ID, w.instance(db3).ID}
	w.refuses(fsm.StopInstances{Instances: both, Term: fsmtest.Term}, "cannot be stopped yet: member shop-db2 of set db is not running")
	w.wantVersions(1, 1, 1)
	w.must(t, fsm.StopInstances{Instances: both}) // a user's stop
}

func TestSetMemberStopsInPlaceForADrain(t *testing.T) {
	withAndWithoutVolumes(t, func(w *setWorld) {
		w.Must(fsm.DrainNode{Node: "n1", Drain: true}, fsm.DrainNode{Node: "n2", Drain: true}, fsm.DrainNode{Node: "n3", Drain: true})
		w.run(5 * time.Minute)
		w.wantStopped(db2)
		w.wantVersions(1, 0, 1)

		for _, name := range []string{"n2", "n3", "n1"} {
			w.reboot(name)
			w.Must(fsm.DrainNode{Node: name})
			w.run(time.Minute)
		}
		w.wantStopped(db3, db1)
		w.wantVersions(1, 1, 1)
	})
}

func TestSetMemberWithoutVolumesLeavesADrainedNode(t *testing.T) {
	w := newSetWorld(t, withoutVolumes)
	w.must(t, privateNode("n4", "a"))
	moves, err := scaling.PreviewDrain(w.State(), "n2", w.now, nil)
	if err != nil || len(moves) != 1 || moves[0].To["n4"] != 1 {
		t.Errorf("the preview is %+v, %v", moves, err)
	}

	w.must(t, fsm.DrainNode{Node: "n2", Drain: true})
	w.run(time.Minute)
	if got := w.instance(db2).Node; got != "n4" {
		t.Errorf("it runs on %q", got)
	}
}

func TestSetMemberWithVolumesLeavesADrainedNodeByAMove(t *testing.T) {
	const hint = "paceline node undrain n2; to run it elsewhere: paceline volume move shop-db2/data n4"
	w := newSetWorld(t, nil)
	w.must(t, privateNode("n4", "a"))
	moves, err := scaling.PreviewDrain(w.State(), "n2", w.now, nil)
	must(t, err)
	w.contains(moves[0].Reason, hint)

	w.must(t, fsm.DrainNode{Node: "n2", Drain: true})
	w.run(time.Minute)
	w.contains(w.explain(db2), hint)
	moves, err = scaling.PreviewDrain(w.State(), "n3", w.now, nil)
	must(t, err)
	w.contains(moves[0].Reason, "it stops in its turn: member shop-db2 of set db is stopped while node n2 is drained")

	w.refuses(fsm.MoveVolumes{Group: db2, To: "n1"}, "it has member shop-db1 of set db")
	w.must(t, fsm.MoveVolumes{Group: db2, To: "n4"})
	w.refuses(fsm.MoveVolumes{Group: db3, To: "n4"}, "it has member shop-db2 of set db")
	w.settle()
	if got := w.instance(db2).Node; got != "n4" {
		t.Errorf("it runs on %q", got)
	}
}

func TestSetMovesInTurn(t *testing.T) {
	w := newSetWorld(t, nil)
	w.must(t, privateNode("n4", "a"), privateNode("n5", "b"))
	w.Must(fsm.MoveVolumes{Group: db2, To: "n4"}, fsm.MoveVolumes{Group: db3, To: "n5"})
	w.must(t, fsm.FreezeVolumes{MoveAttempt: w.MoveAttempt(db2)})
	w.refuses(fsm.StopInstances{Instances: []string{w.instance(db3).ID}, Term: fsmtest.Term}, "member shop-db2 of set db is moving to node n4")

	w.run(10 * time.Second)
	if phase := w.State().AttachedVolumes(db3).Move.Phase; phase != fsm.MoveWaiting {
		t.Errorf("the second move is %s", phase)
	}
	w.contains(w.explain(db3), "it waits for its turn: member shop-db2")
	w.settle()
	w.wantStopped(db2, db3)
}

func TestSetReplacesAnAbandonedMemberOnAFreeNode(t *testing.T) {
	w := newSetWorld(t, nil)
	w.markDown("n3")
	v := w.State().AttachedVolumes(db3).Volumes[0]
	w.refuses(fsm.AdoptVolume{Group: db3, Volume: "data", Node: "n1", ID: v.ID, Generation: 1}, "has member shop-db1")

	w.must(t, fsm.AbandonVolume{Group: db3, Volume: "data"})
	w.run(time.Minute)
	w.wantVersions(1, 1, 0)

	w.must(t, privateNode("n4", "c"))
	w.settle()
	if vs := w.State().AttachedVolumes(db3); vs.Node != "n4" || len(vs.Copies) != 1 {
		t.Errorf("its volumes are %+v", vs)
	}
}

func TestSetMembersAreNotDisplaced(t *testing.T) {
	w := newSetWorld(t, func(t *fsm.Template) { t.Volumes, t.Resources.CPU = nil, 10 })
	urgent := group("web", 1, 1, 1)
	urgent.Group.Priority = 1000
	w.must(t, template("app", 10), urgent)
	w.run(time.Minute)
	w.wantStopped()
}

func TestSetRefusesMembersThatCannotTakeTurns(t *testing.T) {
	w := newSetWorld(t, nil)

	ordered := fsmtest.MemberGroup(db2)
	ordered.StartAfter = []fsm.Dependency{{Group: db1}}
	w.refuses(fsm.PutGroup{Group: ordered}, "neither can start after the other")

	outsider := fsmtest.MemberGroup("shop-db4")
	outsider.Set = ""
	w.must(t, fsm.PutTemplate{Template: fsmtest.MemberTemplate("shop-db4")}, fsm.PutGroup{Group: outsider})
	w.RunOnVolumes("shop-db4", "x", "n1")
	w.refuses(fsm.PutGroup{Group: fsmtest.MemberGroup("shop-db4")}, "it shares node n1 with member shop-db1")

	owner, guest := fsmtest.MemberTemplate("shop-db4"), fsmtest.MemberTemplate("shop-db5")
	owner.Volumes[0].Shared = true
	guest.Volumes[0].Owner = "shop-db4"
	w.must(t, fsm.PutTemplate{Template: owner}, fsm.PutGroup{Group: outsider, ChangeVolumes: true}, fsm.PutTemplate{Template: guest})
	w.refuses(fsm.PutGroup{Group: fsmtest.MemberGroup("shop-db5")}, "cannot mount a volume of group shop-db4")
}

func TestSetSatisfiesADependencyOnAnyMember(t *testing.T) {
	w := newSetWorld(t, nil)
	w.must(t, fsm.DrainNode{Node: "n1", Drain: true})
	w.run(time.Minute)

	web := group("web", 1, 1, 1)
	web.Group.StartAfter = []fsm.Dependency{{Group: db1}}
	w.must(t, template("app", 0.1), web)
	if wait := w.State().AwaitedGroup(w.group("web")); wait != "" {
		t.Error(wait)
	}
}

func TestSetRestoresAndRevertsNoMemberBesideTheDataOfAnother(t *testing.T) {
	w := newSetWorld(t, nil)
	w.markDown("n1")
	load := fsm.PlannedLoad{Group: db1, Replaces: w.State().AttachedVolumes(db1).DataID(), Files: true}
	restore := fsm.CommitBackup{Backup: "b", Attempt: "a", Loads: []fsm.PlannedLoad{load}}
	w.refuses(restore, "cannot be restored while member shop-db2 of set db has data")

	alone := fsmtest.MemberGroup(db1)
	alone.Set = ""
	w.Must(fsm.PutGroup{Group: alone}, restore, fsm.PutGroup{Group: fsmtest.MemberGroup(db1)})
	w.reboot("n1")
	const refusal = "cannot revert while member shop-db2 of set db has data"
	w.refuses(fsm.RevertVolumes{Group: db1}, refusal)

	w.StopVolumeUsers(db2)
	w.Must(fsm.DeleteGroup{Group: db2}, fsm.RemoveGroup{Group: db2})
	w.refuses(fsm.RevertVolumes{Group: db1}, refusal)
}

func TestSetStopsAllMembersThatAUserDeletes(t *testing.T) {
	w := newSetWorld(t, nil)
	w.Must(fsm.DeleteGroup{Group: db1}, fsm.DeleteGroup{Group: db2})
	w.must(t, w.plan().Commands()...)
	if w.instance(db1).Serves() || w.instance(db2).Serves() {
		t.Error("a deleted member waits for its turn")
	}
}

func TestTurnRules(t *testing.T) {
	fsmtest.CheckRules(t, []fsmtest.Rule{
		{Name: "the state refuses a stop", File: "../fsm/instance.go", With: "if c.Term != 0 { // a user's", Without: "if false { // a user's"},
		{Name: "a broken member needs no turn", File: "../fsm/set_turn.go", With: " && i.isWorking() && ", Without: " && "},
		{Name: "the bake", File: "../fsm/set_turn.go", With: "now.Before(baked)", Without: "false"},
		{Name: "the return of a node", File: "../fsm/set_turn.go", With: "now.Before(known)", Without: "false"},
		{Name: "the return of a draining node", File: "../fsm/node.go", With: "tx.hasActiveMember(n.Name)", Without: "false"},
		{Name: "the catch-up check", File: "../fsm/set_turn.go", With: "if s.isBehind(g, i) {", Without: "if false {"},
		{Name: "a frozen member", File: "../fsm/set_turn.go", With: "case vs.IsFrozen():", Without: "case false:"},
		{Name: "the primary is drained last", File: "../fsm/set_turn.go", With: "if s.servesSet(g) && ", Without: "if false && "},
		{Name: "a move waits", File: "../fsm/volume_move.go", With: "s.moveAwaitsTurn(group)", Without: "false"},
		{Name: "a set that never served", File: "../fsm/set_turn.go", With: "return hasActive\n", Without: "return false\n"},
		{Name: "the primary is updated last", File: "../fsm/set_update.go", With: "case s.servesSet(g):", Without: "case false:"},
		{Name: "a version that never catches up", File: "../fsm/set_update.go", With: "wasUpdated && lag", Without: "wasUpdated && false && lag"},
		{Name: "a stop gives the turn", File: "../fsm/set_update.go", With: "(isStopping || hasStopped)", Without: "(isStopping && hasStopped)"},
		{Name: "a fix reaches a member", File: "../fsm/set_update.go", With: "failures >= failuresBeforeFix", Without: "failures < 0"},
		{Name: "a failure ends the other updates", File: "../fsm/rollout_commands.go", With: `tx.rollBackWaitingMembers(g, "failed")`, Without: "_ = g"},
		{Name: "the target of a move is taken", File: "../fsm/set_placement.go", With: "nodes = append(nodes, vs.Move.To)", Without: "_ = nodes"},
		{Name: "one stop in a pass", File: "internal/group/turn.go", With: " && g.Ledger.TakeTurn(g.Spec)", Without: ""},
		{Name: "silent nodes", File: "internal/group/turn.go", With: `f.Avoid[other.Node]; why != ""`, Without: `f.Avoid[other.Node]; false`},
		{Name: "apart in a pass", File: "internal/capacity/sets.go", With: "l.bookOf(g).chosen[node] = g.Name", Without: "_ = node"},
		{Name: "zones", File: "internal/capacity/place.go", With: "zones[n.Zone]++", Without: "_ = n"},
	}, "^TestSet")
}
