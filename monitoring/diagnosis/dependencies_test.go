package diagnosis_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// putLinked puts an internal service with a template of its own, which links other groups.
func (c *cluster) putLinked(name string, links ...string) {
	t := fsm.Template{Name: name, Driver: "process", Command: fsm.SampleCommand}
	for _, link := range links {
		t.Links = append(t.Links, fsm.Link{Group: link})
	}

	g := fsm.Group{Name: name, Template: name, MaxSize: 9, Service: &fsm.Service{Internal: &fsm.InternalListener{}}}
	c.Must(fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: g})
}

// runOn sets a group's size, and runs an instance on each of some nodes: NAME-1, NAME-2 and so on.
func (c *cluster) runOn(name string, nodes ...string) {
	c.Must(fsm.SetDesired{Group: name, To: len(nodes)})
	for k, node := range nodes {
		c.Run(name, fmt.Sprint(name, "-", k+1), node, fsmtest.Address, fsm.Healthy)
	}
}

// newShop adds the group app, which links api, which links db. Only app has an instance on n3.
func newShop(t *testing.T) *cluster {
	c := newCluster(t)
	c.putLinked("db")
	c.putLinked("api", "db")
	c.putLinked("app", "api")
	c.runOn("db", "n2")
	c.runOn("api", "n1", "n2")
	c.runOn("app", "n1", "n2", "n3")
	c.pass(5 * time.Minute)
	return c
}

// failAt has each proxy count a failed request to each of some instances, which are named GROUP-NUMBER.
func (c *cluster) failAt(ids ...string) {
	c.send(func(string, int) diagnosis.Sample {
		s := diagnosis.Sample{Groups: map[string]diagnosis.Flow{}, Instances: map[string]diagnosis.Flow{}}
		for _, id := range ids {
			i, _ := c.State().Instances.Get(id)
			s.Instances[id] = diagnosis.Flow{Requests: 1, Errors: 1}
			s.Groups[i.Group] = diagnosis.Flow{Requests: 10, Errors: s.Groups[i.Group].Errors + 1}
		}
		return s
	})
}

// failBriefly has the instance of app on n3 fail for 15 s, after which all requests succeed.
func (c *cluster) failBriefly() {
	c.failAt("app-3")
	c.pass(15 * time.Second)
	c.send(func(string, int) diagnosis.Sample {
		return diagnosis.Sample{Groups: map[string]diagnosis.Flow{"app": {Requests: 10}}}
	})
	c.pass(diagnosis.Step)
}

// crashLoop has the first instance of a group and two replacements fail within 20 s.
func (c *cluster) crashLoop(name string) {
	c.fail(name+"-1", "exit status 1")
	for _, id := range []string{name + "-a", name + "-b"} {
		c.Run(name, id, "n1", fsmtest.Address, fsm.Unknown)
		c.pass(10 * time.Second)
		c.fail(id, "exit status 1")
	}
}

func TestCausesOutsideTheGroup(t *testing.T) {
	const logs = "`paceline top` shows each instance's share; check the logs"

	for name, tc := range map[string]struct {
		story func(*cluster)
		want  []string
		hint  string // of requests_failing
	}{
		"a database that crashes explains its clients, and theirs": {
			func(c *cluster) {
				c.failAt("api-1", "api-2", "app-1", "app-2")
				c.crashLoop("db")
			},
			[]string{"too_few_healthy db < crash_loop db", "requests_failing api < crash_loop db", "requests_failing app < crash_loop db", "crash_loop db"},
			"first repair group db, on which it depends",
		},
		"and their crashes and failed checks": {
			func(c *cluster) {
				c.fail("db-1", "exit status 1")
				c.crashLoop("api")
				c.Report("app-1", "", fsm.Unhealthy)
			},
			[]string{"too_few_healthy api < too_few_healthy db", "too_few_healthy db", "crash_loop api < too_few_healthy db", "group_degraded app < too_few_healthy db"},
			"",
		},
		"but not a group that does not link it": {
			func(c *cluster) {
				c.failAt("web-1", "web-2")
				c.crashLoop("db")
			},
			[]string{"too_few_healthy db < crash_loop db", "requests_failing web", "crash_loop db"},
			logs,
		},
		"nor a client that was failing long before": {
			func(c *cluster) {
				c.failAt("api-1", "api-2")
				c.pass(2 * time.Minute)
				c.crashLoop("db")
			},
			[]string{"too_few_healthy db < crash_loop db", "requests_failing api", "crash_loop db"},
			logs,
		},
		"a dependency that is only short explains nothing": {
			func(c *cluster) {
				c.failAt("app-1", "app-2")
				c.fail("api-1", "exit status 1")
				c.pass(20 * time.Second)
			},
			[]string{"too_few_healthy api", "requests_failing app"},
			logs,
		},
		"a dependency's failed requests explain no crash": {
			func(c *cluster) {
				c.failAt("api-1", "api-2")
				c.crashLoop("app")
			},
			[]string{"too_few_healthy app < crash_loop app", "requests_failing api", "crash_loop app"},
			logs,
		},
		"a group that it starts after is a dependency": {
			func(c *cluster) {
				web, _ := c.State().Groups.Get("web")
				g := *web
				g.StartAfter = []fsm.Dependency{{Group: "db"}}
				c.Must(fsm.PutGroup{Group: g})
				c.failAt("web-1", "web-2")
				c.crashLoop("db")
			},
			[]string{"too_few_healthy db < crash_loop db", "requests_failing web < crash_loop db", "crash_loop db"},
			"first repair group db",
		},
		"of groups that link each other, the first to fail is the cause": {
			func(c *cluster) {
				c.putLinked("db", "api")
				c.failAt("db-1")
				c.pass(10 * time.Second)
				c.failAt("db-1", "api-1", "api-2")
				c.pass(20 * time.Second)
			},
			[]string{"requests_failing api < requests_failing db", "requests_failing db"},
			"first repair group db",
		},
		"errors outlast the database's outage": {
			func(c *cluster) {
				c.failAt("api-1", "api-2")
				c.fail("db-1", "exit status 1")
				c.pass(20 * time.Second)
				c.Run("db", "db-2", "n2", fsmtest.Address, fsm.Healthy)
				c.traffic = nil
				c.pass(10 * time.Second)
			},
			[]string{"requests_failing api"},
			"group db, on which it depends, has only just become healthy",
		},
		"a dead agent explains the errors of its instances": {
			func(c *cluster) {
				c.failAt("app-3")
				c.pass(20 * time.Second)
				c.in.Cluster.Members[2].Status = "dead"
			},
			[]string{"node_unreachable n3", "requests_failing app < node_unreachable n3", "group_degraded app < node_unreachable n3", "group_degraded web < node_unreachable n3"},
			"first repair node n3",
		},
		"before it is called unreachable, the hint names it": {
			func(c *cluster) {
				c.failAt("app-3")
				delete(c.in.Reports, "n3")
				c.pass(20 * time.Second)
			},
			[]string{"requests_failing app"},
			"the requests fail at node n3, which does not respond",
		},
		"and after its return": {
			func(c *cluster) {
				c.failAt("app-3")
				c.pass(20 * time.Second)
				c.crash("n3", 1)
			},
			[]string{"requests_failing app"},
			"the requests have failed at node n3, which was away for a moment",
		},
		"errors that have ended go when the node is back": {
			func(c *cluster) { c.failBriefly(); c.crash("n3", 1) },
			nil,
			"",
		},
		"but stay if no node was away": {(*cluster).failBriefly, []string{"requests_failing app"}, logs},
		"one failing instance explains the errors of its group": {
			func(c *cluster) {
				c.failAt("app-3")
				c.pass(30 * time.Second)
			},
			[]string{"requests_failing app < instance_failing app", "instance_failing app"},
			"check its log: paceline logs app-3",
		},
		"a flapping node explains the errors of its proxy": {
			func(c *cluster) {
				c.send(func(node string, _ int) diagnosis.Sample { return onlyIf(node == "n3", failing(10, 5, "timeout"), 10) })
				c.flap("n3")
			},
			[]string{"requests_failing web < node_flapping n3", "node_flapping n3"},
			"first repair node n3",
		},
		"but not the program's own errors, which all pass its proxy": {
			func(c *cluster) {
				c.send(func(node string, _ int) diagnosis.Sample {
					return onlyIf(node == "n3", failing(10, 5, "instance_5xx"), 0)
				})
				c.flap("n3")
			},
			[]string{"requests_failing web", "node_flapping n3"},
			logs,
		},
		"a flapping node explains the errors of its database's clients": {
			func(c *cluster) {
				c.failAt("api-1", "api-2")
				c.flap("n2")
			},
			[]string{"requests_failing api < node_flapping n2", "node_flapping n2"},
			"first repair node n2",
		},
		"but not errors on all nodes": {
			func(c *cluster) {
				c.failAt("app-1", "app-2", "app-3")
				c.flap("n3")
			},
			[]string{"requests_failing app", "node_flapping n3"},
			logs,
		},
		"a node that reboots explains the instances that it loses": {
			func(c *cluster) {
				c.crash("n3", 3)
				gone := fsm.InstanceReport{ID: "app-3", State: fsm.Failed, NodeFault: true, Reason: "the process was gone when the node restarted"}
				c.Must(fsm.ReportInstances{Node: "n3", NodeIncarnation: 1, Reports: []fsm.InstanceReport{gone}})
			},
			[]string{"node_restarting n3", "group_degraded app < node_restarting n3"},
			"",
		},
		"a slow disk explains a log that is not applied, but no errors": {
			func(c *cluster) {
				c.failAt("app-3")
				c.slowDown("n3")
				c.setConditions("n3", fsm.ConditionLogNotApplied)
			},
			[]string{"log_not_applied n3 < disk_slow n3", "requests_failing app", "disk_slow n3"},
			"first repair node n3",
		},
		"and a replica that does not catch up": {
			func(c *cluster) {
				c.addKeyspaceWithout(fsm.Keyspace{Replicas: 4}, "n4")
				c.Must(fsm.DrainNode{Node: "n4"})
				c.planShards("n1", "n2", "n3", "n4")
				c.slowDown("n2")
				c.slowDown("n4")
			},
			[]string{"disk_slow n2", "disk_slow n4", "replicas_catching_up carts < disk_slow n4"},
			"",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newShop(t)
			tc.story(c)
			if got := c.causes(); !slices.Equal(got, tc.want) {
				t.Errorf("got  %q\nwant %q", got, tc.want)
			}
			if tc.hint != "" {
				c.expectHint("requests_failing", tc.hint)
			}
		})
	}
}

func TestACrashLoopEndsWhenItsDependencyReturns(t *testing.T) {
	c := newShop(t)
	c.fail("db-1", "exit status 1")
	c.crashLoop("api")
	c.pass(diagnosis.Step)

	c.Run("db", "db-2", "n2", fsmtest.Address, fsm.Healthy)
	c.Run("api", "api-3", "n1", fsmtest.Address, fsm.Healthy)
	c.pass(diagnosis.Step)
	c.expect()

	c.Run("api", "api-4", "n1", fsmtest.Address, fsm.Unknown)
	c.fail("api-4", "exit status 1")
	c.expect("crash_loop api")
}

func TestACrashLoopNamesAChangedSecret(t *testing.T) {
	c := newCluster(t)
	password := fsm.PutSecret{Secret: "password", Key: sealed.Key, Sealed: sealed.Data}
	api := fsm.Template{Name: "api", Driver: "process", Command: fsm.SampleCommand, Secrets: map[string]fsm.SecretUse{"PASSWORD": {Secret: "password"}}}
	advance := func(state fsm.RolloutState) {
		c.Must(fsm.AdvanceRollout{Group: "api", Term: fsmtest.Term, Revision: c.State().LastRollout("api").Revision, State: state})
	}
	c.Must(fsm.CloseCluster{Key: make([]byte, 32), DataKey: sealed.Key}, password)
	c.Must(fsm.PutTemplate{Template: api}, fsm.PutGroup{Group: fsm.Group{Name: "api", Template: "api", MaxSize: 9, Desired: 1}})
	c.runOn("api", "n1")
	advance(fsm.RolloutSucceeded)
	c.pass(time.Minute)

	c.Must(password)
	for _, id := range []string{"api-a", "api-b", "api-c"} {
		c.Run("api", id, "n1", fsmtest.Address, fsm.Unknown)
		c.pass(10 * time.Second)
		c.fail(id, "exit status 1")
	}
	contains(t, c.expect("crash_loop api")[0].Message, "crash loop with the new value of secret password")

	advance(fsm.RolloutRollingBack)
	c.expect("secret_rolled_back api")
}

func TestFailedRequestsEndWithThoseOfADependency(t *testing.T) {
	c := newShop(t)
	failFor := func(span time.Duration, groups ...string) {
		c.send(func(string, int) diagnosis.Sample {
			s := diagnosis.Sample{Groups: map[string]diagnosis.Flow{"api": {Requests: 10}, "db": {Requests: 10}}}
			for _, name := range groups {
				s.Groups[name] = diagnosis.Flow{Requests: 10, Errors: 10}
			}
			return s
		})
		c.pass(span)
	}

	failFor(time.Minute, "db", "api")
	failFor(10*time.Second, "api")
	failFor(15 * time.Second)
	c.expect("requests_failing api", "requests_failing db")

	failFor(10 * time.Second)
	c.expect()

	failFor(20*time.Second, "api")
	failFor(25 * time.Second)
	c.expect("requests_failing api")
}
