package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

const launchPath = "/v1/groups/shop/instances"

// addShop adds the empty group shop, and the nodes n2 and n3 in zones b and c, which fit one of its instances each.
func (a *api) addShop(change func(*fsm.Template, *fsm.Group)) {
	small := fsm.Resources{CPU: 1, MemoryMiB: 1024}
	a.cluster.Node(fsm.Node{Name: "n2", Zone: "b", Resources: small})
	a.cluster.Node(fsm.Node{Name: "n3", Zone: "c", Resources: small})

	t := fsm.Template{Name: "shop", Driver: "process", Command: fsm.SampleCommand, Resources: fsm.Resources{CPU: 1}}
	g := fsm.Group{Name: "shop", Template: "shop", MaxSize: 3}
	if change != nil {
		change(&t, &g)
	}
	a.cluster.Must(fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: g})

	if a.cluster.State().ActiveRollout("shop") != nil {
		done := fsm.RolloutProgress{State: fsm.RolloutSucceeded}
		a.cluster.Must(fsm.AdvanceRollout{Group: "shop", Term: fsmtest.Term, Revision: fsm.AnyRevision, RolloutProgress: done})
	}
}

func (a *api) wantShopSize(size int) {
	a.t.Helper()
	g, _ := a.cluster.State().Groups.Get("shop")
	if g.Desired != size {
		a.t.Errorf("desired is %d, want %d", g.Desired, size)
	}
}

func TestLaunchPlacesAndRaisesTheSize(t *testing.T) {
	a, lagging, _ := newLagging(t)
	a.addShop(nil)
	for n, c := range []struct{ body, node string }{{`{"zone":"c"}`, "n3"}, {`{"node":"n1","zone":"a"}`, "n1"}, {"", "n2"}} {
		i := want[fsm.Instance](t, lagging.do("POST", launchPath, c.body), 201)
		if i.Node != c.node || i.State != fsm.Planned {
			t.Errorf("%s: %+v", c.body, i)
		}
		a.wantShopSize(n + 1)
	}
}

func TestLaunchInAGroupThatWasJustCreated(t *testing.T) {
	create := func(a *api, g fsm.Group) {
		g.Name, g.Template, g.Desired, g.MaxSize = "shop", "shop", 1, 3
		a.cluster.Must(fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: "process", Command: fsm.SampleCommand}}, fsm.PutGroup{Group: g})
	}

	a := newAPI(t)
	create(a, fsm.Group{})
	want[any](t, a.do("POST", launchPath, ""), 201)
	a.wantShopSize(2)

	waiting := newAPI(t)
	waiting.cluster.Group("db", nil)
	waiting.cluster.Must(fsm.SetDesired{Group: "db", To: 1})
	create(waiting, fsm.Group{StartAfter: []fsm.Dependency{{Group: "db"}}})
	waiting.refusesLaunch("", 409, "active rollout")
}

// refusesLaunch also checks that nothing has changed.
func (a *api) refusesLaunch(body string, status int, text string, headers ...string) {
	a.t.Helper()
	before := a.cluster.State().Digest()
	w := a.do("POST", launchPath, body, headers...)
	if w.Code != status || !strings.Contains(w.Body.String(), text) || a.cluster.State().Digest() != before {
		a.t.Errorf("%.80s: want %d, %q and no change, got %d: %s", body, status, text, w.Code, w.Body)
	}
}

func TestLaunchRespectsTheGroupsSettings(t *testing.T) {
	internal := &fsm.Service{Internal: &fsm.InternalListener{Port: 5432}}
	for _, c := range []struct {
		body, text string
		change     func(*fsm.Template, *fsm.Group)
	}{
		{"", "maximum size of 3", func(_ *fsm.Template, g *fsm.Group) { g.Desired = 3 }},
		{"", "on every node", func(_ *fsm.Template, g *fsm.Group) { g.EveryNode, g.MaxSize = true, 0 }},
		{"", "has volumes", func(t *fsm.Template, g *fsm.Group) { t.Volumes, g.MaxSize = []fsm.VolumeMount{{Name: "data"}}, 1 }},
		{"", "no node has 9 cores free", func(t *fsm.Template, _ *fsm.Group) { t.Resources.CPU = 9 }},
		{`{"zone":"z"}`, "no nodes in zone z", nil},
		{`{"zone":"a","node":"n2"}`, "n2 is not in zone a", nil},
		{`{"zone":"b"}`, "not among its zones (a)", func(_ *fsm.Template, g *fsm.Group) { g.Zones = []string{"a"} }},
		{`{"node":"n2"}`, "n2 does not match", func(_ *fsm.Template, g *fsm.Group) { g.NodeLabels = map[string]string{"disk": "ssd"} }},
		{`{"node":"n2"}`, "node n2 does not have 2 cores", func(t *fsm.Template, _ *fsm.Group) { t.Resources.CPU = 2 }},
		{`{"node":"n2"}`, "the other driver", func(t *fsm.Template, _ *fsm.Group) { t.Driver = "other" }},
		{`{"node":"n3"}`, "private instance address", func(_ *fsm.Template, g *fsm.Group) { g.Service = internal }},
	} {
		a := newAPI(t)
		a.addShop(c.change)
		a.refusesLaunch(c.body, 409, c.text)
	}
}

func TestLaunchRespectsWhatIsUnderWay(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) {
		c.Status = func() client.ClusterStatus {
			return client.ClusterStatus{Members: []client.Member{{Name: "n3", Status: "suspect"}}}
		}
	})
	a.refusesLaunch("", 404, "shop")
	a.addShop(nil)
	a.refusesLaunch(`{"node":"n9"}`, 404, "n9")
	a.refusesLaunch(`{"zone":"c"}`, 409, "n3 does not respond")

	a.cluster.BeginWatch("shop")
	a.refusesLaunch(`{"environment":{"A":"1"}}`, 409, "is watched")
	want[any](t, a.do("POST", launchPath, ""), 201)

	a.cluster.Must(fsm.SetDesired{Group: "shop", To: 0})
	a.refusesLaunch("", 409, "would be stopped")

	a.cluster.Must(fsm.SetDesired{Group: "shop", To: 1}, fsm.RestartGroup{Group: "shop"})
	a.refusesLaunch("", 409, "active rollout")
}

func (a *api) addSecret(name string) {
	key, _ := a.cluster.State().NewestKey()
	a.cluster.Must(fsm.PutSecret{Secret: name, Key: key.DataKey, Sealed: []byte("sealed")})
}

func TestLaunchChecksVariables(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.AllowEnv = []string{"NODE_OPTIONS"} })
	a.cluster.Must(fsm.CloseCluster{Key: make([]byte, 32)})
	a.addSecret("password")
	a.cluster.Group("db", &fsm.Service{Internal: &fsm.InternalListener{Port: 5432}})
	a.addShop(func(t *fsm.Template, _ *fsm.Group) {
		t.Secrets = map[string]fsm.SecretUse{"PASSWORD": {Secret: "password"}}
		t.Links = []fsm.Link{{Group: "db"}}
		t.Environment = map[string]string{"PYTHONPATH": "/lib"}
		for n := range 126 {
			t.Environment[fmt.Sprint("V", n)] = ""
		}
	})

	for variables, text := range map[string]string{
		`"PORT":"1"`:           "is reserved",
		`"PACELINE_TOKEN":"x"`: "is reserved",
		`"PASSWORD":"x"`:       "is a secret",
		`"DB_HOST":"x"`:        "link to group db",
		`"DB_PORT":"1"`:        "link to group db",
		`"LD_PRELOAD":"x"`:     "--allow-env LD_PRELOAD",
		`"PYTHONPATH":"x"`:     "--allow-env PYTHONPATH",
		`"A=B":"x"`:            "environment.A=B",
		`"A":"\u0000"`:         "NUL",
		`"A":null`:             "has null",
		`"A":"1","B":"2"`:      "128",
	} {
		a.refusesLaunch(`{"environment":{`+variables+`}}`, 422, text)
	}
	want[any](t, a.do("POST", launchPath, `{"environment":{"NODE_OPTIONS":"--inspect","V1":"x"}}`), 201)
}

func TestVariablesTakeTheRightsOfARun(t *testing.T) {
	const body = `{"environment":{"A":"1"}}`

	a := newClosed(t)
	a.addSecret("password")
	a.addShop(func(t *fsm.Template, g *fsm.Group) {
		t.Name, g.Template = "base", "base"
		t.Secrets = map[string]fsm.SecretUse{"PASSWORD": {Secret: "password"}}
		t.SecurityGroups = []string{"backend"}
	})
	// The group's version counts, and not the newest.
	a.cluster.Must(fsm.PutTemplate{Template: fsm.Template{Name: "base", Driver: "process", Command: fsm.SampleCommand}})

	const all = `["shop","base","password","backend"]`
	for n, missing := range []string{"shop", "base", "password", "backend"} {
		token := a.makeToken(fmt.Sprintf(`{"name":"t%d","role":"deployer","groups":%s}`, n, strings.Replace(all, missing, "other", 1)))
		a.refusesLaunch(body, 403, missing, token)
	}
	a.refusesLaunch(body, 403, "require role deployer", "Authorization: Bearer "+operatorToken)

	want[any](t, a.do("POST", launchPath, "", a.makeToken(`{"name":"op","role":"operator","groups":["shop"]}`)), 201)
	want[any](t, a.do("POST", launchPath, body, a.makeToken(`{"name":"all","role":"deployer","groups":`+all+`}`)), 201)
}

func TestRetriedLaunchReturnsTheSameInstance(t *testing.T) {
	const key = "Idempotency-Key: once"

	a, lagging, _ := newLagging(t)
	a.addShop(func(_ *fsm.Template, g *fsm.Group) { g.MaxSize = 2 })
	want[any](t, a.do("POST", launchPath, ""), 201)
	first := want[fsm.Instance](t, a.do("POST", launchPath, "", key), 201)

	a.cluster.Report(first.ID, fsm.Failed, "")
	if again := want[fsm.Instance](t, lagging.do("POST", launchPath, "", key), 201); again.ID != first.ID {
		t.Errorf("got %s, want %s", again.ID, first.ID)
	}
	a.refusesLaunch(`{"zone":"a"}`, 422, string(fsm.KeyReused), key)

	a.cluster.Must(fsm.ForgetInstances{Instances: []string{first.ID}}, fsm.SetDesired{Group: "shop", To: 1})
	a.refusesLaunch("", 204, "", key)
}

// A restored instance may have had the revision, or even the key, of a launch that this cluster remembers.
func TestRetriedLaunchAfterARestore(t *testing.T) {
	for _, otherKey := range []string{"Idempotency-Key: other", "Idempotency-Key: once"} {
		a, other := newAPI(t), newAPI(t)
		a.addShop(nil)
		other.addShop(nil)
		other.cluster.Clock = func() time.Time { return a.cluster.Now().Add(time.Hour) }

		want[any](t, a.do("POST", launchPath, "", "Idempotency-Key: once"), 201)
		want[any](t, other.do("POST", launchPath, "", otherKey), 201)
		for cmd := range other.cluster.State().RestoreCommands() {
			a.cluster.Must(cmd)
		}
		a.refusesLaunch("", 204, "", "Idempotency-Key: once")
	}
}

// preempted runs a function just before its first proposal.
type preempted struct {
	*httpapitest.Cluster
	first func()
}

func (p *preempted) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	p.first()
	p.first = func() {}
	return p.Cluster.Propose(ctx, cmd)
}

func TestOvertakenLaunchIsPlacedAgain(t *testing.T) {
	const key, inB = "Idempotency-Key: once", `{"zone":"b"}`
	for name, c := range map[string]struct {
		first        func(*api)
		status, size int
	}{
		"by a launch elsewhere": {func(a *api) { a.do("POST", launchPath, `{"zone":"a"}`) }, 201, 2},
		"by a launch there":     {func(a *api) { a.do("POST", launchPath, inB) }, 409, 1},
		"by another group": {func(a *api) {
			a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "rival", Template: "shop", MaxSize: 1}})
			a.cluster.Run("rival", "i1", "n2", "", fsm.Healthy)
		}, 409, 0},
		"by its own retry":    {func(a *api) { a.do("POST", launchPath, inB, key) }, 201, 1},
		"by a change of zone": {func(a *api) { a.cluster.Node(fsm.Node{Name: "n2", Zone: "c"}) }, 409, 0},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAPI(t)
			a.addShop(nil)
			slow := newAPI(t, func(cfg *httpapi.Config) { cfg.Cluster = &preempted{a.cluster, func() { c.first(a) }} })

			for range 2 {
				want[any](t, slow.do("POST", launchPath, inB, key), c.status)
				a.wantShopSize(c.size)
			}
		})
	}
}

func TestLaunchOfATemplate(t *testing.T) {
	const path, key = "/v1/templates/shop/instances", "Idempotency-Key: once"

	a, lagging, lag := newLagging(t)
	a.addShop(nil)
	groups := a.cluster.State().Groups.Len()
	problem(t, a.do("POST", path, `{"zone":"z"}`), 409, fsm.Conflict)
	problem(t, a.do("POST", path, `{"environment":{"PORT":"1"}}`), 422, fsm.Invalid)
	problem(t, a.do("POST", "/v1/templates/nothing/instances", ""), 404, fsm.NotFound)

	i := want[fsm.Instance](t, a.do("POST", path, `{"zone":"b"}`, key), 201)
	again := want[fsm.Instance](t, lagging.do("POST", path, `{"zone":"b"}`, key), 201)
	if i.Node != "n2" || again.ID != i.ID || a.cluster.State().Groups.Len() != groups+1 {
		t.Errorf("got %+v and %+v, and %d more groups", i, again, a.cluster.State().Groups.Len()-groups)
	}

	lag.state.Store(httpapitest.New("n1").State()) // it has not seen the launch
	want[any](t, lagging.do("DELETE", "/v1/instances/"+i.ID, ""), 202)
	if g, _ := a.cluster.State().Groups.Get(i.Group); !g.Standalone || !g.Deleting {
		t.Errorf("the group is %+v", g)
	}
}

func TestLaunchOfATemplateNeedsAccessToItsGroup(t *testing.T) {
	const path = "/v1/templates/shop/instances"

	a := newClosed(t)
	a.addShop(nil)
	for n, groups := range []string{`["shop"]`, `["shop-*"]`} {
		token := a.makeToken(fmt.Sprintf(`{"name":"t%d","role":"deployer","groups":%s}`, n, groups))
		problem(t, a.do("POST", path, "", token), 403, fsm.Forbidden)
	}
	want[any](t, a.do("POST", path, "", a.makeToken(`{"name":"both","role":"deployer","groups":["shop","shop-*"]}`)), 201)
}
