package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/sim"
)

// TestOutages proves that the check of status applies to each kind of trouble, in a cluster without a spare node.
func TestOutages(t *testing.T) {
	causes := map[sim.FaultKind][]sim.TroubleKind{
		sim.StallDisk:     {sim.DiskIsStalled, sim.NoSpareVoter, sim.ReplicasMissing},
		sim.FullDisk:      {sim.DiskIsFull, sim.NoSpareVoter, sim.ReplicasMissing},
		sim.Isolate:       {sim.WritesFail, sim.KeysFail, sim.NoSpareVoter, sim.ReplicasMissing},
		sim.PowerNode:     {sim.NodeMissing, sim.NoSpareVoter, sim.ReplicasMissing},
		sim.KillLeader:    {sim.NodeMissing, sim.NoSpareVoter, sim.ReplicasMissing},
		sim.FailLaunches:  {sim.InstancesMissing},
		sim.PowerMajority: {sim.WritesFail},
		sim.WallLeader:    {sim.WritesFail, sim.KeysFail, sim.NoSpareVoter, sim.ReplicasMissing},
	}
	for k, outage := range sim.Outages() {
		t.Run(strings.ReplaceAll(string(outage), " ", "-"), func(t *testing.T) {
			if outage != sim.FullDisk || raceDetector {
				onlyInSim(t)
			}
			t.Parallel()
			if len(causes[outage]) == 0 {
				t.Fatal("the table does not say what this outage causes")
			}

			r := simulate(t, sim.Options{Seed: uint64(600 + k), Nodes: 3, Load: 5 * time.Second, Faults: []sim.FaultKind{}, Keyspace: true, Outage: outage})
			if len(r.Violations) > 0 {
				t.Errorf("%s\nsee %s", strings.Join(r.Violations, "\n"), dump(t, r))
			}
			for _, kind := range causes[outage] {
				if r.Stats.Named[kind] == 0 {
					t.Errorf("status was never checked for %q, only for %v", kind, r.Stats.Named)
				}
			}
			if r.Stats.Cleared != 3 {
				t.Errorf("%d of 3 nodes were checked for remaining problems", r.Stats.Cleared)
			}
		})
	}
}
