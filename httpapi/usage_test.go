package httpapi_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

var dbReserves = fsm.Resources{CPU: 0.5, MemoryMiB: 256}

// addDatabases runs the instances db-1 and db-2 on the node n2, and db-3 on n3.
func (a *api) addDatabases() {
	a.cluster.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "db", Driver: "process", Command: fsm.SampleCommand, Resources: dbReserves}},
		fsm.PutGroup{Group: fsm.Group{Name: "db", Template: "db", MaxSize: 3, Desired: 3}},
	)
	for _, name := range []string{"n2", "n3"} {
		a.cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1, Drivers: []string{"process"}, Resources: fsm.Resources{CPU: 4, MemoryMiB: 4096}}})
	}
	a.cluster.Must(fsm.LaunchInstances{Group: "db", Term: fsmtest.Term, Launches: []fsm.Launch{
		{ID: "db-1", Node: "n2"}, {ID: "db-2", Node: "n2"}, {ID: "db-3", Node: "n3"},
	}})
}

func TestNodeUsage(t *testing.T) {
	machine := &diagnosis.Machine{Usage: client.MachineUsage{CPU: 1.23456, CPUTotal: 4, MemoryBytes: 1 << 30, MemoryTotalBytes: 4 << 30}}
	a := newAPI(t, func(c *httpapi.Config) {
		now := c.Cluster.Now
		c.Evidence = func(context.Context) diagnosis.Evidence {
			return diagnosis.Evidence{Reports: map[string]diagnosis.Report{
				"n2": {At: now(), Machine: machine}, "n3": {At: now().Add(-time.Minute), Machine: machine},
			}}
		}
	})
	a.addDatabases()

	nodes := want[client.List[client.NodeUsage]](t, a.do("GET", "/v1/usage/nodes", ""), 200).Items
	if len(nodes) != 3 || nodes[0].Measured != nil || nodes[2].Measured != nil || nodes[2].Reserved != dbReserves {
		t.Fatalf("got %+v", nodes)
	}
	if n2 := nodes[1]; n2.Reserved != (fsm.Resources{CPU: 1, MemoryMiB: 512}) || n2.Measured.CPU != 1.235 || n2.Measured.MemoryBytes != 1<<30 {
		t.Errorf("got %+v with %+v", n2, n2.Measured)
	}
}

func TestInstanceUsageAsksOnlyTheNodesOfAPage(t *testing.T) {
	var asked []string
	a := newAPI(t, func(c *httpapi.Config) {
		c.InstanceUsage = func(_ context.Context, nodes []string) map[string]client.ProcessUsage {
			asked = nodes
			return map[string]client.ProcessUsage{"db-1": {CPU: 0.25, MemoryBytes: 5 << 20}}
		}
	})
	a.addDatabases()

	first := want[client.List[client.InstanceUsage]](t, a.do("GET", "/v1/usage/instances?group=db&limit=1", ""), 200)
	if row := first.Items[0]; row.Reserved != dbReserves || *row.Measured != (client.ProcessUsage{CPU: 0.25, MemoryBytes: 5 << 20}) {
		t.Errorf("got %+v", row)
	}
	if !slices.Equal(asked, []string{"n2"}) {
		t.Errorf("asked %v", asked)
	}

	rest := want[client.List[client.InstanceUsage]](t, a.do("GET", "/v1/usage/instances?group=db&cursor="+first.Next, ""), 200)
	if len(rest.Items) != 2 || rest.Items[0].Instance != "db-2" || rest.Items[0].Measured != nil || rest.Next != "" {
		t.Errorf("got %+v", rest)
	}
}
