package diagnosis_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// retried is a step in which retries hide the failed attempts at some instances from the clients.
func retried(requests uint64, instances map[string]diagnosis.Flow) diagnosis.Sample {
	s := web(diagnosis.Flow{Requests: requests})
	s.Instances = instances
	return s
}

func firstFails(string, int) diagnosis.Sample {
	return retried(30, map[string]diagnosis.Flow{"web-1": {Requests: 10, Errors: 10}})
}

// allFail has all requests of a step fail, ten of them at the first instance.
func allFail(requests uint64) func(string, int) diagnosis.Sample {
	return func(string, int) diagnosis.Sample {
		s := web(diagnosis.Flow{Requests: requests, Errors: requests})
		s.Instances = map[string]diagnosis.Flow{"web-1": {Requests: 10, Errors: 10}}
		return s
	}
}

func TestInstanceFailsAlone(t *testing.T) {
	c := newCluster(t)
	c.send(firstFails)
	c.expectQuiet(15 * time.Second)

	c.pass(diagnosis.Step)
	found := c.expect("instance_failing web")[0]
	contains(t, found.Message, "instance web-1 of group web on node n1 passes its health check, but fails its requests (120 of 120 in 20s)")
	contains(t, found.Hint, "it is replaced automatically")
	if id := c.diagnose().FailingInstances["web"]; id != "web-1" {
		t.Errorf("the planner is told of %q", id)
	}

	c.traffic = nil
	c.pass(35 * time.Second)
	c.expect()
}

func TestFailingInstanceThatCannotStartFirstIsOnlyReported(t *testing.T) {
	c := newCluster(t)
	row, _ := c.State().Groups.Get("web")
	g := *row
	g.Update = fsm.Update{MaxSurge: new(0), MaxUnavailable: 1}
	c.Must(fsm.PutGroup{Group: g})

	c.send(firstFails)
	c.pass(20 * time.Second)
	contains(t, c.expect("instance_failing web")[0].Hint, "not replaced automatically, because maxSurge 0")
}

func TestNoInstanceIsAccusedInDoubt(t *testing.T) {
	always := func(requests uint64, instances map[string]diagnosis.Flow) func(*cluster) {
		return func(c *cluster) { c.send(func(string, int) diagnosis.Sample { return retried(requests, instances) }) }
	}

	for name, arrange := range map[string]func(*cluster){
		"another one fails too":                                 always(30, map[string]diagnosis.Flow{"web-1": {Requests: 10, Errors: 10}, "web-2": {Requests: 10, Errors: 2}}),
		"it serves most requests":                               always(30, map[string]diagnosis.Flow{"web-1": {Requests: 10, Errors: 4}}),
		"the others have no requests":                           func(c *cluster) { c.send(allFail(10)) },
		"the other requests fail before they reach an instance": func(c *cluster) { c.send(allFail(30)) },
		"a busier one has as many errors":                       always(300, map[string]diagnosis.Flow{"web-1": {Requests: 2, Errors: 2}, "web-2": {Requests: 200, Errors: 2}}),
		"it has only a few errors": func(c *cluster) {
			oneError := retried(30, map[string]diagnosis.Flow{"web-1": {Requests: 1, Errors: 1}})
			c.send(func(node string, step int) diagnosis.Sample { return onlyIf(node == "n1" && step < 8, oneError, 30) })
		},
		"the rate limit refuses the other requests": func(c *cluster) {
			c.send(func(string, int) diagnosis.Sample {
				s := web(diagnosis.Flow{Requests: 30, Errors: 10, Unserved: 20, Causes: map[string]uint64{"instance_5xx": 10, "rate_limit": 20}})
				s.Instances = map[string]diagnosis.Flow{"web-1": {Requests: 10, Errors: 10}}
				return s
			})
		},
		"the proxy asks the other clients for a password": func(c *cluster) {
			c.send(func(string, int) diagnosis.Sample {
				s := web(diagnosis.Flow{Requests: 30, Errors: 10, Unserved: 20})
				s.Instances = map[string]diagnosis.Flow{"web-1": {Requests: 10, Errors: 10}}
				return s
			})
		},
		"its node has a problem": func(c *cluster) {
			c.setConditions("n1", fsm.ConditionResourcesExhausted)
			c.send(firstFails)
		},
		"a node has not reported": func(c *cluster) {
			delete(c.in.Reports, "n2")
			c.send(firstFails)
		},
		"its node has restarted since": func(c *cluster) {
			c.send(firstFails)
			c.pass(15 * time.Second)
			c.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 2, Drivers: []string{"process"}, API: "127.0.0.1:7700", Resources: fsm.Resources{CPU: 1, MemoryMiB: 1}}})
			c.send(func(node string, step int) diagnosis.Sample { return onlyIf(step == 0, firstFails(node, step), 30) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			arrange(c)
			for range 12 {
				c.pass(diagnosis.Step)
				if accused := c.diagnose().FailingInstances; len(accused) > 0 {
					t.Fatalf("accused: %v", accused)
				}
			}
		})
	}
}

func TestOneClientGetsNoInstanceWithStateReplaced(t *testing.T) {
	type byNode = map[string]witness.Seen
	visitor, neighbor := []witness.Sighting{{Client: 1}}, []witness.Sighting{{Client: 2}}
	earlier := []witness.Sighting{{Client: 2, Age: time.Minute}}

	for name, tt := range map[string]struct {
		seen       byNode
		isReplaced bool
	}{
		"one client through all nodes":   {seen: byNode{"n1": {Failed: visitor}, "n2": {Failed: visitor}, "n3": {Failed: visitor, Served: neighbor}}},
		"the neighbor uses another node": {seen: byNode{"n1": {Failed: visitor}, "n2": {Served: neighbor}}},
		"the neighbor failed earlier":    {seen: byNode{"n1": {Failed: visitor}, "n2": {Failed: earlier, Served: neighbor}}},
		"requests without a cookie":      {seen: byNode{"n1": {Served: neighbor}}},
		"one client at each node":        {seen: byNode{"n1": {Failed: visitor}, "n2": {Failed: neighbor, Served: neighbor}}, isReplaced: true},
		"nobody else has state":          {seen: byNode{"n1": {Failed: visitor, Served: visitor}}, isReplaced: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			for node, r := range c.in.Reports {
				r.Clients = map[string]witness.Seen{"web-1": tt.seen[node]}
				c.in.Reports[node] = r
			}
			c.send(firstFails)
			c.pass(20 * time.Second)

			found := c.expect("instance_failing web")[0]
			if isReplaced := c.diagnose().FailingInstances["web"] != ""; isReplaced != tt.isReplaced {
				t.Fatalf("it is replaced: %t", isReplaced)
			}
			if !tt.isReplaced {
				contains(t, found.Message, "may all come from one client")
				contains(t, found.Hint, "only if it fails for a second one")
			}
		})
	}
}
