package fsm_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// linking is a template with links, each as GROUP or GROUP=NAME.
func linking(name string, links ...string) fsm.PutTemplate {
	put := portTemplate(name, 0)
	for _, text := range links {
		group, as, _ := strings.Cut(text, "=")
		put.Template.Links = append(put.Template.Links, fsm.Link{Group: group, As: as})
	}
	return put
}

func deployOf(t fsm.PutTemplate) fsm.Deploy {
	return fsm.Deploy{Template: &t, Group: portGroup(t.Template.Name, 0)}
}

func TestLinkVariables(t *testing.T) {
	s := withInternal(t).m.State()
	shop := linking("shop", "api", "db=PG").Template
	for host, url := range map[string]string{"127.0.0.1": "http://127.0.0.1:17000", "::1": "http://[::1]:17000"} {
		want := map[string]string{"API_HOST": host, "API_PORT": "17000", "API_URL": url, "PG_HOST": host, "PG_PORT": "5432"}
		got, err := s.LinkVariables(&shop, host)
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("at %s: %v, %v", host, got, err)
		}
	}

	if got, err := fsm.NewState().LinkVariables(&shop, "127.0.0.1"); err == nil {
		t.Errorf("an empty state returns %v", got)
	}
}

func TestLinkRules(t *testing.T) {
	withEnv := func(put fsm.PutTemplate, variable string) fsm.PutTemplate {
		put.Template.Environment = map[string]string{variable: "x"}
		return put
	}
	secret := linking("shop", "db")
	secret.Template.Secrets = map[string]fsm.SecretUse{"DB_HOST": {Secret: "host"}}
	machine := linking("shop", "api")
	machine.Template.Driver = fsm.DriverWebhook
	var many []string
	for n := range fsm.MaxLinks + 1 {
		many = append(many, fmt.Sprint("api=API", n))
	}

	for name, c := range map[string]struct {
		template fsm.PutTemplate
		want     fsm.Kind
	}{
		"two services":            {linking("shop", "api", "db"), ""},
		"one service, two names":  {linking("shop", "db", "db=PG"), ""},
		"a URL beside a TCP link": {withEnv(linking("shop", "db"), "DB_URL"), ""},
		"a missing group":         {linking("shop", "typo"), fsm.NotFound},
		"a public service":        {linking("shop", "web"), fsm.Conflict},
		"no service":              {linking("shop", "pay"), fsm.Conflict},
		"a bad group":             {linking("shop", "API"), fsm.Invalid},
		"a leading digit":         {linking("shop", "3d"), fsm.Invalid},
		"a bad name":              {linking("shop", "api=A-B"), fsm.Invalid},
		"a reserved name":         {linking("shop", "api=PACELINE"), fsm.Invalid},
		"one name twice":          {linking("shop", "api", "db=API"), fsm.Invalid},
		"a port in environment":   {withEnv(linking("shop", "db"), "DB_PORT"), fsm.Invalid},
		"a URL in environment":    {withEnv(linking("shop", "api"), "API_URL"), fsm.Invalid},
		"a host in secrets":       {secret, fsm.Invalid},
		"machines":                {machine, fsm.Invalid},
		"too many":                {linking("shop", many...), fsm.Invalid},
	} {
		t.Run(name, func(t *testing.T) {
			apply := fsm.ApplyDescriptions{Templates: []fsm.PutTemplate{c.template}}
			for _, cmd := range []fsm.Command{c.template, deployOf(c.template), apply} {
				withInternal(t).wantKind(c.want, "admin", cmd)
			}
		})
	}
}

func TestLinkedServiceKeepsItsAddress(t *testing.T) {
	for name, change := range map[string]fsm.PutGroup{
		"no service":       portGroup("db", 0),
		"public":           portGroup("db", 5432),
		"another port":     internalGroup("db", 5433, "tcp"),
		"another protocol": internalGroup("db", 0, ""),
	} {
		t.Run(name, func(t *testing.T) {
			for _, cmd := range []fsm.Command{change, fsm.ApplyDescriptions{Groups: []fsm.PutGroup{change}}} {
				withInternal(t).wantKind("", "admin", cmd)

				h := withInternal(t)
				h.must(deployOf(linking("shop", "db")))
				h.wantKind(fsm.Conflict, "admin", cmd)
				h.wantKind("", "admin", withService(internalGroup("db", 0, "tcp"), func(s *fsm.Service) { s.Limits.MaxConnections = 9 }))
			}
		})
	}
}

// A link is in use until no rollback, instance or run can need it. Afterwards, its version cannot come back.
func TestUsersOfALink(t *testing.T) {
	deleteDB := fsm.DeleteGroup{Group: "db"}
	run := fsm.StartRun{Group: "shop", Version: 1, Command: []string{"/bin/true"}}
	h := withInternal(t)
	h.must(fsm.DeleteTemplate{Template: "shop"}, deployOf(linking("shop", "db")))
	h.wantKind(fsm.Conflict, "admin", deleteDB)

	h.must(deployOf(linking("shop")))
	h.wantKind(fsm.Conflict, "admin", deleteDB) // the rollout may fail

	h.advance("shop", fsm.RolloutProgress{State: fsm.RolloutSucceeded})
	h.must(run)
	h.wantKind(fsm.Conflict, "admin", deleteDB)

	h.must(fsm.StopRun{Group: "shop", Run: 1})
	obstacle := func() string {
		s := h.m.State()
		g, _ := s.Groups.Get("shop")
		return s.WatchObstacle(g, s.LastRollout("shop"))
	}
	if got := obstacle(); got != "" {
		t.Errorf("the watch cannot roll back: %s", got)
	}
	h.wantKind("", "admin", deleteDB)

	old := portGroup("shop", 0)
	old.Group.Version = 1
	for _, cmd := range []fsm.Command{run, fsm.RollBackGroup{Group: "shop"}, old, linking("shop", "db")} {
		h.wantKind(fsm.Conflict, "admin", cmd)
	}
	if got := obstacle(); !strings.Contains(got, "links") {
		t.Errorf("the obstacle of the watch is %q", got)
	}
}

func TestDrainingInstancesKeepTheirLink(t *testing.T) {
	h := withInternal(t)
	shop := deployOf(linking("shop", "db"))
	shop.Group.Group.Desired = 1
	h.must(shop)
	g, _ := h.m.State().Groups.Get("shop")
	h.must(fsm.LaunchInstances{Group: "shop", Term: 1, Release: g.Release(), Launches: []fsm.Launch{{ID: "a", Node: "n1"}}}, fsm.DeleteGroup{Group: "shop"})
	h.wantKind(fsm.Conflict, "admin", fsm.DeleteGroup{Group: "db"})

	h.must(fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: "a", State: fsm.Failed}}})
	h.wantKind("", "admin", fsm.DeleteGroup{Group: "db"})
}

func TestAGroupLinksItself(t *testing.T) {
	h := withInternal(t)
	shop := deployOf(linking("shop", "shop"))
	h.wantKind(fsm.Conflict, "admin", shop)

	shop.Group = internalGroup("shop", 0, "")
	h.wantKind("", "admin", shop)
	h.wantKind("", "admin", fsm.DeleteGroup{Group: "shop"})
}

func TestScopedTokensKeepLinksButAddOnlyTheirOwn(t *testing.T) {
	h := withInternal(t)
	ci := h.actor("ci")
	h.must(portTemplate("shop-api", 0), internalGroup("shop-api", 0, ""))
	h.wantKind("", ci, deployOf(linking("shop", "shop-api")))
	for _, group := range []string{"db", "missing"} {
		h.wantKind(fsm.Forbidden, ci, linking("shop", group))
		h.wantKind(fsm.Forbidden, ci, deployOf(linking("shop", group)))
		h.wantKind(fsm.Forbidden, ci, fsm.ApplyDescriptions{Templates: []fsm.PutTemplate{linking("shop", group)}})
	}

	h.must(deployOf(linking("shop", "db")))
	h.wantKind("", ci, deployOf(linking("shop", "db", "shop-api")))
	h.wantKind("", ci, linking("shop"))
	h.wantKind("", ci, linking("shop", "db")) // the group's version has it
}

func TestBothEndsInOneApply(t *testing.T) {
	h := withInternal(t)
	both := fsm.ApplyDescriptions{
		Templates: []fsm.PutTemplate{linking("a", "z", "db"), linking("z", "a")},
		Groups:    []fsm.PutGroup{internalGroup("a", 0, ""), internalGroup("db", 5433, "tcp"), internalGroup("z", 0, "tcp")},
	}
	h.must(both) // db may move, because its first user comes with this apply

	plan, err := both.Preview(h.m.State(), "admin")
	if err != nil || plan.Hash != "" {
		t.Errorf("the second plan is %+v, %v", plan, err)
	}

	a, z, api := fsm.Ref{Kind: fsm.KindGroup, Name: "a"}, fsm.Ref{Kind: fsm.KindGroup, Name: "z"}, fsm.Ref{Kind: fsm.KindGroup, Name: "api"}
	h.wantKind(fsm.Conflict, "admin", fsm.ApplyDescriptions{Delete: []fsm.Ref{a}})
	h.wantKind(fsm.Conflict, "admin", fsm.ApplyDescriptions{Delete: []fsm.Ref{z}})
	h.wantKind("", "admin", fsm.ApplyDescriptions{Delete: []fsm.Ref{a, z}})

	// A group cannot get a stored template whose service goes in the same apply.
	h.must(linking("shop", "api"))
	h.wantKind(fsm.Conflict, "admin", fsm.ApplyDescriptions{Groups: []fsm.PutGroup{portGroup("shop", 0)}, Delete: []fsm.Ref{api}})
}
