package fsm_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// cookieService returns a sticky service on a port; 0 is the shared one.
func cookieService(port int, prefix string, hosts ...string) *fsm.Service {
	return &fsm.Service{Listeners: []fsm.Listener{{Port: port}}, PathPrefix: prefix, Hosts: hosts, Stickiness: fsm.Stickiness{Strategy: fsm.StickyTable}}
}

func TestWhichServicesShareACookie(t *testing.T) {
	on := cookieService
	named, stateless := on(81, ""), on(81, "")
	named.Stickiness.CookieName = "shop"
	stateless.Stickiness.Strategy = fsm.StickyStateless
	internal := &fsm.Service{Internal: &fsm.InternalListener{}, Stickiness: fsm.Stickiness{Strategy: fsm.StickyShared}}

	for name, test := range map[string]struct {
		a, b *fsm.Service
		want bool
	}{
		"two ports":                   {on(80, ""), on(81, ""), true},
		"two ports of a host":         {on(80, "", "a.test"), on(81, "", "b.test", "a.test"), true},
		"two hosts":                   {on(80, "", "a.test"), on(81, "", "b.test"), false},
		"nested paths":                {on(0, "/"), on(0, "/acct"), true},
		"sibling paths":               {on(0, "/acct"), on(0, "/accts"), false},
		"a host hides any host":       {on(0, ""), on(0, "", "a.test"), false},
		"a host hides a wildcard":     {on(0, "", "*.a.test"), on(0, "", "b.a.test"), false},
		"any host gets other paths":   {on(0, ""), on(0, "/acct", "a.test"), true},
		"any host gets other ports":   {on(81, ""), on(0, "", "a.test"), true},
		"a wildcard gets other ports": {on(81, "", "*.a.test"), on(0, "", "b.a.test"), true},
		"a wildcard is one label":     {on(81, "", "*.a.test"), on(0, "", "c.b.a.test"), false},
		"another name":                {on(80, ""), named, false},
		"no sessions":                 {on(80, ""), stateless, false},
		"no service":                  {on(80, ""), nil, false},
		"two links":                   {internal, internal, true},
		"a link and a site":           {internal, on(80, ""), false},
	} {
		if test.a.SharesCookieWith(test.b) != test.want || test.b.SharesCookieWith(test.a) != test.want {
			t.Errorf("%s: want %t", name, test.want)
		}
	}
}

func sessionClusterAt(level int) *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "01TESTCLUSTER"}, fsm.RaiseLevel{To: level})
	return c
}

func TestOnlyANewCollisionGetsAnotherCookieName(t *testing.T) {
	c := sessionClusterAt(fsm.LevelSafeguards)
	put := func(group string, s *fsm.Service, want string) {
		t.Helper()
		c.Group(group, s)
		if g, _ := c.State().Groups.Get(group); g.Service.Stickiness.CookieName != want || g.Validate() != nil {
			t.Errorf("group %s has the cookie %q, want %q: %v", group, g.Service.Stickiness.CookieName, want, g.Validate())
		}
	}
	put("first", cookieService(81, "", "a.test"), "")
	put("old", cookieService(82, "", "a.test"), "")

	c.Must(fsm.RaiseLevel{To: fsm.LevelApplications})
	put("old", cookieService(82, "", "a.test"), "")
	put("apart", cookieService(83, "", "b.test"), "")
	put("new", cookieService(84, "", "a.test"), "paceline_new")
	put("new", cookieService(84, "", "c.test"), "paceline_new")
	put("later", &fsm.Service{Hosts: []string{"a.test"}}, "")
	put("later", cookieService(0, "", "a.test"), "paceline_later")

	chosen := cookieService(84, "", "a.test")
	chosen.Stickiness.CookieName = "paceline"
	put("new", chosen, "paceline")

	names := map[string]bool{}
	for k, last := range []string{"a", "b"} {
		group := strings.Repeat("x", 62) + last
		c.Group(group, cookieService(90+k, "", "a.test"))
		g, _ := c.State().Groups.Get(group)
		names[g.Service.Stickiness.CookieName] = true
		put(group, cookieService(90+k, "", "a.test"), g.Service.Stickiness.CookieName)
	}
	if len(names) != 2 {
		t.Errorf("two long group names give the cookies %v", names)
	}
}

func TestSameSiteIsValidated(t *testing.T) {
	for st, isValid := range map[fsm.Stickiness]bool{
		{SameSite: "none"}: true, {SameSite: "strict", Insecure: true}: true,
		{SameSite: "none", Insecure: true}: false, {SameSite: "lax; Domain=x"}: false,
	} {
		g := fsm.Group{Name: "web", Template: "web", Service: &fsm.Service{Stickiness: st}}
		if err := g.Validate(); (err == nil) != isValid {
			t.Errorf("%+v: %v", st, err)
		}
	}
}

// Below level 13, every session command has the outcome that it has in release 0.4.0.
func TestSessionsLastFromLevel13(t *testing.T) {
	for level, isLasting := range map[int]bool{fsm.LevelSafeguards: false, fsm.LevelApplications: true} {
		c := sessionClusterAt(level)
		c.Group("sticky", cookieService(0, "", "a.test"))
		c.Group("shared", &fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyShared}})

		_, err := c.Propose(t.Context(), fsm.OnSessions(affinity.PutSessionData{Group: "sticky", Session: "anna"}))
		if (err == nil) != isLasting {
			t.Errorf("level %d: data of a sticky session: %v", level, err)
		}
		if d := c.Must(fsm.OnSessions(affinity.PutSessionData{Group: "shared", Session: "anna"})).Value.(*affinity.SessionData); d.Renews != isLasting {
			t.Errorf("level %d: %+v", level, d)
		}

		for id := range uint8(40) {
			c.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: id + 1, Secret: make([]byte, 16)}))
		}
		keys, retired := c.State().Sessions.CookieKeys(), c.State().Sessions.RetiredCookieKeys()
		if len(keys) != 2 || len(retired) != map[bool]int{true: 30}[isLasting] {
			t.Errorf("level %d: %d keys and %d retired ones", level, len(keys), len(retired))
		}
	}
}

func TestRenewalMovesOnlyTheEndOfLivingData(t *testing.T) {
	c := sessionClusterAt(fsm.LevelApplications)
	now := time.Now().Add(time.Hour)
	c.Clock = func() time.Time { return now }
	c.Group("web", &fsm.Service{Stickiness: fsm.Stickiness{Strategy: fsm.StickyShared, TTL: fsm.Duration(time.Hour)}})

	c.Must(fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: "expired"}))
	now = now.Add(30 * time.Minute)
	c.Must(fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: "fixed", TTL: fsm.Duration(time.Hour)}))
	written := c.Must(fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: "used"})).Value.(*affinity.SessionData)

	now = now.Add(45 * time.Minute)
	c.Must(fsm.OnSessions(affinity.RenewSessions{Group: "web", Sessions: []string{"expired", "fixed", "used", "used", "unknown"}}))
	now = now.Add(30 * time.Minute)
	c.Must(fsm.OnSessions(affinity.ExpireSessionData{Group: "web"}))

	store := &c.State().Sessions
	if !store.Data.Has("web/used") || store.Data.Len() != 1 || store.DataEnds.Len() != 1 {
		t.Errorf("%d sessions have data, with %d ends", store.Data.Len(), store.DataEnds.Len())
	}
	c.Must(fsm.OnSessions(affinity.PutSessionData{Group: "web", Session: "used", IfRevision: &written.Revision}))
}
