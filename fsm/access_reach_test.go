package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

func TestCheckReach(t *testing.T) {
	s := newClusterWithCopy(t).m.State()
	for r, isReached := range map[fsm.Ref]bool{
		{}:                                      false,
		{Kind: "group", Name: "db"}:             true,
		{Kind: "policy", Name: "db/busy"}:       true,
		{Kind: "cron", Name: "db/sweep"}:        true,
		{Kind: "group", Name: "copy"}:           false,
		{Kind: "template", Name: "copy"}:        false,
		{Kind: "policy", Name: "copy/busy"}:     false,
		{Kind: "cron", Name: "copy/sweep"}:      false,
		{Kind: "a later noun", Name: "copy"}:    false,
		{Kind: "secret", Name: "copy/password"}: false,
		{Kind: "secret", Name: "copy"}:          true,
		{Kind: "keyspace", Name: "copy"}:        true,
	} {
		if err := s.CheckReach(&fsm.Token{Groups: []string{"*"}}, r); (err == nil) != isReached {
			t.Errorf("%s with the pattern *: %v", r, err)
		}
		if s.CheckReach(&fsm.Token{Groups: []string{"shop-*"}}, r) == nil {
			t.Errorf("%s is reached by the pattern shop-*", r)
		}
		must(t, s.CheckReach(&fsm.Token{}, r))
	}
}

// A node that is behind lets these commands pass. Level 12 must apply them as release 0.4.0 does.
func TestCommandsDoNotReachACopy(t *testing.T) {
	for _, test := range []struct {
		command   fsm.Command
		atLevel12 fsm.Kind
	}{
		{command: fsm.DeleteGroup{Group: "copy"}},
		{command: fsm.ApplyDescriptions{Delete: []fsm.Ref{{Kind: fsm.KindGroup, Name: "copy"}}}},
		{command: fsm.SetDesired{Group: "copy", To: 0}},
		{command: fsm.StopInstances{Instances: []string{"c1"}, Cause: "by hand"}},
		{command: fsm.PutPolicy{Policy: fsm.Policy{Group: "copy", Name: "idle", Metric: "cpu", Operator: fsm.Less, Threshold: 20, Direction: fsm.Down, Adjustment: 1}}},
		{command: fsm.OpenConsole{Group: "copy", Program: "sh"}, atLevel12: fsm.Forbidden},
	} {
		for level, want := range map[int]fsm.Kind{fsm.LevelSafeguards: test.atLevel12, fsm.LevelApplications: fsm.Forbidden} {
			c := volumeCluster{&holder{t: t, m: fsm.NewMachine()}}
			c.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level}, fsm.RecordLeader{Node: "n1", Term: 1}, registerNode("n2", 1))
			c.must(fsm.CloseCluster{Key: public(100), DataKey: "k"}, token("ci", 1, "co*"), token("ops", 2), createCopy())
			c.serveCopy()
			c.must(fsm.FinishLoad{Group: "copy"}, fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)})) // plans need a key

			c.wantKind(want, c.actor("ci"), test.command)
			if want != "" {
				c.wantKind("", c.actor("ops"), test.command)
			}
		}
	}
}
