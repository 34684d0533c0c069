package fsm_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

var roleCheck = &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/primary"}

// newTickingCluster has three nodes in zones of their own, and a clock that advances with each entry.
func newTickingCluster() *fsmtest.Cluster { return newTickingClusterAt(fsm.NewestLevel) }

func newTickingClusterAt(level int) *fsmtest.Cluster {
	c := fsmtest.New()
	now := time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
	c.Clock = func() time.Time {
		now = now.Add(time.Second)
		return now
	}

	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level})
	for _, name := range []string{"n1", "n2", "n3"} {
		c.Node(fsm.Node{Name: name, Zone: name})
	}
	return c
}

// playSet runs three members, of which some have a traffic check, through steps. The digit of a step is that of a member
// and of its node.
func playSet(level int, checked, steps string) *fsmtest.Cluster {
	cluster := newTickingClusterAt(level)
	for _, k := range []string{"1", "2", "3"} {
		var check *fsm.HealthCheck
		if strings.Contains(checked, k) {
			check = roleCheck
		}
		cluster.RunMember("db"+k, "n"+k, fsmtest.Address, check)
	}

	for step := range strings.FieldsSeq(steps) {
		switch verb, id, node := step[:4], "db"+step[4:], "n"+step[4:]; verb {
		case "pass":
			cluster.ReportTraffic(id, fsm.CheckPassing)
		case "fail":
			cluster.ReportTraffic(id, fsm.CheckFailing)
		case "sure":
			cluster.Must(fsm.ReportInstances{Node: node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, ConfirmsClaim: true}}})
		case "idle": // for 10 minutes
			for range 600 {
				cluster.Clock()
			}
		case "rest": // for 30 s
			for range 30 {
				cluster.Clock()
			}
		case "sick":
			cluster.Report(id, fsm.Running, fsm.Unhealthy)
		case "stop":
			cluster.Drain(id, "")
		case "quit":
			g, _ := cluster.State().Groups.Get("shop-" + id)
			alone := *g
			alone.Set = ""
			cluster.Must(fsm.PutGroup{Group: alone})
		case "gone":
			cluster.Must(fsm.DeleteGroup{Group: "shop-" + id})
		case "down":
			cluster.Must(fsm.NodeDown{Node: node, Incarnation: 1, Term: fsmtest.Term})
		}
	}
	return cluster
}

func TestWhereTheNameOfASetLeads(t *testing.T) {
	for name, c := range map[string]struct{ checked, steps, want string }{
		"new members fail":                    {"123", "", ""},
		"the newest claim wins":               {"123", "pass2 pass1", "db1"},
		"a repeated claim is not newer":       {"123", "pass1 pass2 pass1", "db2"},
		"a withdrawn claim":                   {"123", "pass1 pass2 fail2", "db1"},
		"a claim that returns waits":          {"123", "pass1 pass2 fail2 pass2", "db1"},
		"until its node confirms it":          {"123", "pass1 pass2 fail2 pass2 sure2", "db2"},
		"and the next one waits again":        {"123", "pass1 pass2 fail2 pass2 sure2 fail2 sure2 pass2", "db1"},
		"or until the other fails":            {"123", "pass1 pass2 fail2 pass2 fail1", "db2"},
		"or its node is down":                 {"123", "pass1 pass2 fail2 pass2 down1", "db2"},
		"then it keeps the name":              {"123", "pass1 pass2 fail2 pass2 fail1 pass1 down3", "db2"},
		"a first claim beside one that waits": {"123", "pass1 pass2 fail2 pass2 pass3", "db3"},
		"a steady primary fails one check":    {"123", "pass1 rest pass2 fail2 pass2 fail1 pass1", "db1"},
		"an old claim is forgotten":           {"123", "pass1 pass2 fail2 idle pass2", "db2"},
		"a switchover and its reversal":       {"123", "pass1 fail1 pass2 fail2 pass1", "db1"},
		"the same, reported out of order":     {"123", "pass1 pass2 fail1 pass1 fail2", "db1"},
		"no fallback":                         {"123", "pass1 fail1", ""},
		"health does not count":               {"123", "pass1 sick1", "db1"},
		"a member that stops":                 {"123", "pass1 stop1 pass1", ""},
		"only the agent has died":             {"123", "pass1 down1", "db1"},
		"the agent dies after a failover":     {"123", "pass1 pass2 fail1 down2", "db2"},
		"a dead primary does not return":      {"123", "pass1 down1 pass2 fail2", ""},
		"nor once its successor has stopped":  {"123", "pass1 down1 pass2 stop2", ""},
		"a node that is up comes first":       {"123", "pass1 pass2 down2", "db1"},
		"a witness never serves":              {"12", "stop1 stop2", ""},
		"without a check, all healthy ones":   {"", "sick2", "db1 db3"},
		"but not on a down node":              {"", "down1", "db2 db3"},
		"unless there is no other":            {"", "down1 sick2 stop3", "db1"},
		"a result without a check":            {"", "fail1 pass2", "db1 db2 db3"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := playSet(fsm.NewestLevel, c.checked, c.steps)

			var got []string
			for _, i := range cluster.State().SetInstances("shop", "db") {
				got = append(got, i.ID)
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("the name leads to %q, want %q", got, c.want)
			}
		})
	}
}

func TestAFailingInstanceGetsNoNewTraffic(t *testing.T) {
	c := newTickingCluster()
	c.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand, TrafficCheck: roleCheck}},
		fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 2, Service: &fsm.Service{}}},
	)
	c.Run("web", "i1", "n1", fsmtest.Address, fsm.Healthy)

	var lastIndex uint64
	for _, result := range []fsm.CheckResult{fsm.CheckFailing, fsm.CheckPassing, fsm.CheckFailing} {
		c.ReportTraffic("i1", result)
		s := c.State()
		i, _ := s.Instances.Get("i1")
		e, isListed := i.Endpoint()
		index, _ := s.ServiceIndexes.Get("web")

		passes := result == fsm.CheckPassing
		takesSessions := len(s.SessionTakers("web")) > 0
		if !i.Serves() || !isListed || e.Draining == passes || takesSessions != passes || index.Index == lastIndex {
			t.Errorf("%s: endpoint %+v, takes sessions: %t, index %d after %d", result, e, takesSessions, index.Index, lastIndex)
		}
		lastIndex = index.Index
	}
}

func TestRulesOfTrafficChecks(t *testing.T) {
	ttl := &fsm.HealthCheck{Type: fsm.CheckTTL}
	for want, template := range map[string]fsm.Template{
		"trafficCheck.grace":        {TrafficCheck: &fsm.HealthCheck{Type: fsm.CheckTCP, Grace: fsm.Duration(time.Minute)}},
		"trafficCheck.type":         {TrafficCheck: ttl, HealthCheck: ttl},
		"trafficCheck.headers.Host": {TrafficCheck: &fsm.HealthCheck{Type: fsm.CheckHTTP, Headers: map[string]string{"Host": "a"}}},
		"catchUpCheck.type":         {CatchUpCheck: ttl},
		"catchUpCheck.command":      {CatchUpCheck: &fsm.HealthCheck{Type: fsm.CheckExec}},
	} {
		template.Name, template.Driver, template.Command = "web", "process", fsm.SampleCommand
		if err := template.Validate(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want an error about %s", err, want)
		}
	}
}

func asMember(name, set string, change func(*fsm.Group)) fsm.PutGroup {
	put := inProject("shop", name)
	put.Group.Set, put.Group.MinSize, put.Group.Desired = set, 1, 1
	if change != nil {
		change(&put.Group)
	}
	return put
}

func TestRulesOfASetsName(t *testing.T) {
	for name, c := range map[string]struct {
		put  fsm.PutGroup
		want fsm.Kind
	}{
		"a second member":       {asMember("shop-kv2", "kv", nil), ""},
		"another project's set": {inProject("blog", "blog-kv"), ""},
		"without a project":     {asMember("shop-kv2", "kv", func(g *fsm.Group) { g.Project = "" }), fsm.Invalid},
		"its own name":          {asMember("shop-mq", "mq", nil), fsm.Invalid},
		"a number":              {asMember("shop-kv2", "1", nil), fsm.Invalid},
		"two instances":         {asMember("shop-kv2", "kv", func(g *fsm.Group) { g.MaxSize = 2 }), fsm.Invalid},
		"a size that may vary":  {asMember("shop-kv2", "kv", func(g *fsm.Group) { g.MinSize = 0 }), fsm.Invalid},
		"a surge":               {asMember("shop-kv2", "kv", func(g *fsm.Group) { g.Update.MaxSurge = new(1) }), fsm.Invalid},
		"a group's name":        {asMember("shop-kv2", "db", nil), fsm.Conflict},
		"a group's alias":       {asMember("shop-kv2", "postgres", nil), fsm.Conflict},
		"a group named like it": {inProject("shop", "shop-kv"), fsm.Conflict},
		"an alias like it":      {inProject("shop", "shop-web", "kv"), fsm.Conflict},
	} {
		t.Run(name, func(t *testing.T) {
			for _, cmd := range []fsm.Command{c.put, fsm.ApplyDescriptions{Groups: []fsm.PutGroup{c.put}}} {
				h := withProjects(t)
				h.must(asMember("shop-kv1", "kv", nil))
				h.wantKind(c.want, "admin", cmd)
			}
		})
	}
}

func TestOnlyATokenForTheWholeProjectJoinsASet(t *testing.T) {
	for pattern, want := range map[string]fsm.Kind{"shop-*": "", "shop-w*": fsm.Forbidden} {
		h := withProjects(t)
		h.must(token("team", 2, pattern, "app"))
		h.wantKind(want, h.actor("team"), asMember("shop-web", "kv", nil))
	}
}
