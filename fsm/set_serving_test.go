package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// movesOfName lists the activities that say where the name of a set leads, oldest first.
func movesOfName(s *fsm.State) (moves []string) {
	var all []*fsm.Activity
	for _, a := range s.Activities.All() {
		if a.Type == fsm.ActivityServing || a.Type == fsm.ActivityNotServing {
			all = append(all, a)
		}
	}

	slices.SortFunc(all, func(a, b *fsm.Activity) int { return a.At.Compare(b.At) })
	for _, a := range all {
		moves = append(moves, a.Instances[0]+" "+a.Cause)
	}
	return moves
}

func TestEachMoveOfASetsNameIsRecorded(t *testing.T) {
	const (
		first = "db1 now serves set db"
		there = "db2 now serves set db, in place of shop-db1"
		back  = "db1 now serves set db, in place of shop-db2"
		none  = "db1 no longer serves set db, and no other member does"
	)

	for steps, want := range map[string][]string{
		"pass1 sick1 down1": {first},
		"pass1 fail1 pass2": {first, none, "db2 now serves set db"},
		"pass1 stop1":       {first, none},
		"pass1 gone1 stop1": {first, none},
		"pass1 quit1":       {first, none},
		"pass1 pass2 fail1": {first, there},
		"pass1 pass2 down2": {first, there, back},
		"pass1" + strings.Repeat(" pass2 fail2", 10): {first, there, back},
	} {
		if got := movesOfName(playSet(fsm.NewestLevel, "123", steps).State()); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", steps, got, want)
		}
	}

	if got := movesOfName(playSet(fsm.NewestLevel, "", "sick1 sick2 sick3").State()); len(got) > 0 {
		t.Errorf("a set without a traffic check has the moves %q", got)
	}
}

func TestAtLevel13EveryClaimWinsAndNoneIsRecorded(t *testing.T) {
	s := playSet(fsm.LevelApplications, "123", "pass1 pass2 fail2 pass2").State()
	if serving, moves := s.SetInstances("shop", "db")[0].ID, movesOfName(s); serving != "db2" || len(moves) > 0 {
		t.Errorf("the name leads to %s, after the moves %q", serving, moves)
	}
}

func TestOnlyAMemberKnownToHaveTheDataReplacesALostOne(t *testing.T) {
	for traffic, isAdvised := range map[fsm.CheckResult]bool{fsm.CheckPassing: true, fsm.CheckFailing: false} {
		c := newTickingCluster()
		for k, result := range map[string]fsm.CheckResult{"1": fsm.CheckPassing, "2": traffic} {
			template := fsmtest.MemberTemplate("shop-" + k)
			template.CatchUpCheck = nil
			c.RunMemberOnVolumes(template, "n"+k, result)
		}

		if hint := c.State().ReplaceMemberHint("shop-1/data"); (hint != "") != isAdvised {
			t.Errorf("beside a member that is %s: %q", traffic, hint)
		}
	}
}
