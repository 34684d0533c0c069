package fsm_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

var httpsTeam = fsm.Token{Name: "shop", Role: fsm.RoleDeployer, Groups: []string{"shop-*"}, Hash: make([]byte, 32)}

func httpsGroup(t *testing.T, name, service string) fsm.PutGroup {
	g := fsm.Group{Name: name, Template: "shop-app", MaxSize: 1}
	must(t, json.Unmarshal([]byte(service), &g.Service))
	return fsm.PutGroup{Group: g}
}

func templateWithSecret(name, secret string) fsm.PutTemplate {
	uses := map[string]fsm.SecretUse{"VALUE": {Secret: secret}}
	return fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: fsm.SampleCommand, Secrets: uses}}
}

// guestService is one that an admin has put on another team's host.
const guestService = `{"listeners":[{"port":8006}],"hosts":["guest.docs.example.com"]}`

// newHTTPSState has groups of two teams, each on a port of its own, and a secret for each kind of use.
func newHTTPSState(t *testing.T) *fsm.State {
	c := newNotifying(t, "c")
	c.must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)})) // plans are hashed with it
	for _, name := range []string{"shop-tls", "shop-db", "shop-old", "blog-tls"} {
		c.must(fsm.PutSecret{Secret: name, Key: "k1", Sealed: []byte{1}})
	}

	c.must(fsm.CreateToken{Token: httpsTeam}, templateWithSecret("shop-app", "shop-old"),
		httpsGroup(t, "blog", `{"listeners":[{"port":8001}],"hosts":["blog.example.com"],"https":{}}`),
		httpsGroup(t, "docs", `{"listeners":[{"port":8002}],"hosts":["*.docs.example.com"],"https":{"secret":"blog-tls"}}`),
		httpsGroup(t, "plain", `{"listeners":[{"port":8003}],"hosts":["plain.example.com"]}`),
		httpsGroup(t, "any", `{"listeners":[{"port":8004}]}`),
		httpsGroup(t, "shop-lent", `{"listeners":[{"port":8005}],"hosts":["lent.example.com"],"https":{"secret":"blog-tls"}}`),
		httpsGroup(t, "shop-guest", guestService),
		templateWithSecret("shop-app", "shop-db"))
	return c.State()
}

func expectRefusal(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
		t.Errorf("%s: got %v, want %q", what, err, want)
	}
}

func TestHTTPSRules(t *testing.T) {
	s := newHTTPSState(t)
	team := httpsTeam.Actor()

	for _, c := range []struct{ actor, service, want string }{
		{team, `{"hosts":["shop.example.com","xn--bcher-kva.example"],"https":{"hsts":"24h"}}`, ""},
		{team, `{"hosts":["*.shop.example.com","intranet"],"https":{"secret":"shop-tls"}}`, ""},
		{team, `{"https":{}}`, "is required for HTTPS"},
		{team, `{"listeners":[{"port":9000,"protocol":"tcp"}],"https":{}}`, "service.https needs HTTP"},
		{team, `{"hosts":["192.0.2.1"],"https":{"secret":"shop-tls"}}`, "an IP address"},
		{team, `{"hosts":["*.shop.example.com"],"https":{}}`, "a wildcard"},
		{team, `{"hosts":["intranet"],"https":{}}`, "without a domain"},
		{team, `{"hosts":["a.example.com"],"https":{"hsts":"1ms"}}`, "service.https.hsts"},
		{team, `{"hosts":["a.example.com"],"https":{"secret":"./cert.pem"}}`, "must be the name of a secret"},

		{team, `{"hosts":["blog.example.com"]}`, `"blog": is out of reach`},
		{team, `{"hosts":["blog.example.com"],"pathPrefix":"/api","https":{}}`, `"blog": is out of reach`},
		{team, `{"hosts":["plain.example.com"],"https":{}}`, `"plain": is out of reach`},
		{team, `{"hosts":["a.docs.example.com"]}`, `"docs": is out of reach`},
		{team, `{"hosts":["*.example.com"]}`, `"blog": is out of reach`},
		{team, `{"hosts":["plain.example.com"]}`, ""},
		{"", `{"hosts":["blog.example.com"]}`, ""},
		{"", `{"hosts":["blog.example.com"],"pathPrefix":"/","https":{}}`, "both serve host blog.example.com"},
		{"", `{"hosts":["blog.example.com"],"pathPrefix":"/api","https":{}}`, ""},
		{"", `{"hosts":["blog.example.com"],"pathPrefix":"/api","https":{"secret":"shop-tls"}}`, "comes from ACME"},
		{"", `{"hosts":["a.docs.example.com"],"https":{}}`, ""},

		{team, `{"hosts":["a.example.com"],"https":{"secret":"blog-tls"}}`, `"blog-tls": is out of reach`},
		{team, `{"hosts":["a.example.com"],"https":{"secret":"shop-none"}}`, "does not exist"},
		{team, `{"hosts":["a.example.com"],"https":{"secret":"shop-db"}}`, "version 2 of template shop-app"},
		{team, `{"hosts":["a.example.com"],"https":{"secret":"shop-old"}}`, "version 1 of template shop-app"},
		{"", `{"hosts":["a.example.com"],"https":{"secret":"hook"}}`, "notifier ops"},
	} {
		_, err := fsm.ApplyDescriptions{Groups: []fsm.PutGroup{httpsGroup(t, "shop-web", c.service)}}.Preview(s, c.actor)
		expectRefusal(t, c.service, err, c.want)
	}
}

func TestSecretThatAnAdminHasLent(t *testing.T) {
	s := newHTTPSState(t)
	for service, want := range map[string]string{
		`{"hosts":["lent.example.com"],"https":{"secret":"blog-tls","allowHttp":true}}`:   "",
		`{"hosts":["lent.example.com","more.example.com"],"https":{"secret":"blog-tls"}}`: "out of reach",
		`{"hosts":["lent.example.com"],"https":{"secret":"shop-db"}}`:                     "could disclose the private key",
	} {
		_, err := fsm.ApplyDescriptions{Groups: []fsm.PutGroup{httpsGroup(t, "shop-lent", service)}}.Preview(s, httpsTeam.Actor())
		expectRefusal(t, service, err, want)
	}
}

func TestTeamKeepsAHostThatAnAdminGaveIt(t *testing.T) {
	put := httpsGroup(t, "shop-guest", guestService)
	put.Group.MaxSize++
	_, err := fsm.ApplyDescriptions{Groups: []fsm.PutGroup{put}}.Preview(newHTTPSState(t), httpsTeam.Actor())
	expectRefusal(t, "the same service", err, "")
}

func TestHTTPSRulesWithinOneApply(t *testing.T) {
	s := newHTTPSState(t)
	blog := httpsGroup(t, "blog", `{"listeners":[{"port":8001}],"hosts":["blog.example.com"],"https":{"secret":"shop-tls"}}`)
	api := func(https string) fsm.PutGroup {
		return httpsGroup(t, "api", `{"hosts":["blog.example.com"],"pathPrefix":"/api","https":`+https+`}`)
	}

	for want, c := range map[string]fsm.ApplyDescriptions{
		"":                           {Groups: []fsm.PutGroup{blog, api(`{"secret":"shop-tls"}`)}},
		"comes from ACME":            {Groups: []fsm.PutGroup{blog, api(`{}`)}},
		"could disclose the private": {Groups: []fsm.PutGroup{blog}, Templates: []fsm.PutTemplate{templateWithSecret("spy", "shop-tls")}},
		"no template can use it":     {Templates: []fsm.PutTemplate{templateWithSecret("spy", "blog-tls")}},
		"no notifier can use it":     {Notifiers: []fsm.PutNotifier{{Notifier: fsm.Notifier{Name: "spy", URLSecret: "blog-tls"}}}},
	} {
		_, err := c.Preview(s, "")
		expectRefusal(t, "apply", err, want)
	}
}

func TestHTTPSNeedsASecuredCluster(t *testing.T) {
	c := notifying{t, fsm.NewMachine()}
	c.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelOperations},
		fsm.PutTemplate{Template: fsm.Template{Name: "shop-app", Driver: "process", Command: fsm.SampleCommand}})

	_, err := fsm.ApplyDescriptions{Groups: []fsm.PutGroup{httpsGroup(t, "web", `{"hosts":["a.example.com"],"https":{}}`)}}.Preview(c.State(), "")
	expectRefusal(t, "an open cluster", err, "is not secured")
}
