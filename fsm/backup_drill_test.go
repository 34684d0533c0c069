package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// A node terminates the machines whose rows it supervises, so a drill must have no row of production's.
func TestBackupOfAnotherClusterLeavesItsMachinesAlone(t *testing.T) {
	start := func(id string) *holder {
		h := &holder{t: t, m: fsm.NewMachine()}
		node := fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{fsm.DriverWebhook}}
		h.must(fsm.InitCluster{ID: id}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.RegisterNode{Node: node})
		return h
	}

	production := start("production")
	production.must(
		fsm.PutTemplate{Template: fsm.Template{Name: "pool", Driver: fsm.DriverWebhook}},
		fsm.PutGroup{Group: fsm.Group{Name: "pool", Template: "pool", MinSize: 1, MaxSize: 3, Desired: 1}},
		fsm.LaunchInstances{Group: "pool", Term: 1, Launches: []fsm.Launch{{ID: "01M", Node: "n1"}}},
	)

	for id, keepsMachine := range map[string]bool{"production": true, "drill": false} {
		h := start(id)
		for cmd := range production.m.State().RestoreCommands() {
			if state, isLast := cmd.(fsm.CommitRestore); isLast {
				cmd = fsm.CommitBackup{Backup: "b", ClusterID: "production", State: &state}
			}
			h.must(cmd)
		}

		s := h.m.State()
		g, _ := s.Groups.Get("pool")
		if s.Instances.Has("01M") != keepsMachine || (g.Desired == 1) != keepsMachine || s.Suspensions.Has("pool/") == keepsMachine {
			t.Errorf("%s has %d machines and %d suspensions, and wants %d", id, s.Instances.Len(), s.Suspensions.Len(), g.Desired)
		}
	}
}
