package demo_test

import (
	"fmt"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/cmd/app/demo"
	"github.com/pacelinehq/paceline/fsm"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestPlantedLossesFailTheDemo(t *testing.T) {
	state := func() demo.State {
		s := demo.State{Shards: make([]fsm.ShardView, 2), Users: []string{"survivor", "victim"}}
		s.Group.Instances = []fsm.Instance{{ID: "survivor", State: fsm.Running}, {ID: "victim", State: fsm.Lost}}
		s.Sessions.Sessions = 2
		return s
	}

	for want, change := range map[string]func(*demo.State){
		"<nil>":               func(s *demo.State) { s.Users[1] = "new" },
		"survivor still runs": func(s *demo.State) { s.Users[0] = "new" },
		"sessions, but had 2": func(s *demo.State) { s.Sessions.Sessions-- },
		"shards, but had 2":   func(s *demo.State) { s.Shards = nil },
		"settings of group":   func(s *demo.State) { s.Group.MaxSize++ },
	} {
		after := state()
		change(&after)

		if got := fmt.Sprint(demo.Compare(state(), after)); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestWrongBalancesFailTheDemo(t *testing.T) {
	paid := []int64{3, 2, 2}
	if err := demo.CheckBalances(paid, []int64{99, 101, 100}); err != nil {
		t.Error(err)
	}

	for fault, balances := range map[string][]int64{
		"a lost credit":     {99, 100, 100},
		"a doubled credit":  {99, 102, 100},
		"a lost payment":    {100, 100, 100},
		"a doubled payment": {98, 102, 100},
	} {
		if demo.CheckBalances(paid, balances) == nil {
			t.Errorf("%s is not noticed", fault)
		}
	}
}

func TestAFailureAtASurvivingNodeFailsTheDemo(t *testing.T) {
	before := map[string]int{"survivor": 1}
	if err := demo.CompareFailures(before, map[string]int{"survivor": 1, "victim": 5}); err != nil {
		t.Error(err)
	}
	if demo.CompareFailures(before, map[string]int{"survivor": 2}) == nil {
		t.Error("the failure is not noticed")
	}
}
