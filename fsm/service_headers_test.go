package fsm_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// newSiteState is newHTTPSState at the newest level, after more commands.
func newSiteState(t *testing.T, more ...fsm.Command) *fsm.State {
	s, err := newHTTPSState(t).Suppose(start, append([]fsm.Command{fsm.RaiseLevel{To: fsm.NewestLevel}}, more...)...)
	must(t, err)
	return s
}

func TestSiteRules(t *testing.T) {
	s, team := newSiteState(t), httpsTeam.Actor()
	const tcp = `"listeners":[{"port":9000,"protocol":"tcp"}]`

	for _, c := range []struct{ actor, service, want string }{
		{team, `{"hosts":["a.org","www.a.org"],"canonicalHost":"a.org","compress":true,"accessLog":false}`, ""},
		{team, `{"hosts":["a.org"],"canonicalHost":"b.org"}`, "must be one of the service's hosts"},
		{team, `{"hosts":["*.a.org"],"canonicalHost":"*.a.org"}`, "not a wildcard"},
		{team, `{"pathPrefix":"/shop/","stripPathPrefix":true,"assetPaths":["/shop","/shop/assets/"]}`, ""},
		{team, `{"pathPrefix":"/","stripPathPrefix":true}`, "needs a path prefix"},
		{team, `{"pathPrefix":"/shop","assetPaths":["/shopping"]}`, "outside the pathPrefix"},
		{team, `{"assetPaths":["/assets/*"]}`, "patterns are not supported"},
		{team, `{"assetPaths":["assets"]}`, "not a path prefix"},

		{team, `{"responseHeaders":{"Content-Security-Policy":"default-src 'self'","Server":""}}`, ""},
		{team, `{"responseHeaders":{"X-A":"a\r\nSet-Cookie: b"}}`, "one line of ASCII"},
		{team, `{"responseHeaders":{"X-A":"a\n"}}`, "one line of ASCII"},
		{team, `{"responseHeaders":{"X A":"a"}}`, "not a header name"},
		{team, `{"responseHeaders":{"X-A":"a","x-a":"b"}}`, "twice"},
		{team, `{"responseHeaders":{"content-LENGTH":"1"}}`, "only the instance and the proxy"},
		{team, `{"responseHeaders":{"X-A":"` + strings.Repeat("a", 16<<10) + `"}}`, "at most 16384"},

		{team, `{"allowFrom":["192.0.2.1","10.0.0.0/8","2001:DB8::/32","::1"]}`, ""},
		{team, `{` + tcp + `,"allowFrom":["192.0.2.1"]}`, ""},
		{team, `{"allowFrom":["10.0.0.5/8"]}`, "10.0.0.5 for the one address, or 10.0.0.0/8"},
		{team, `{"allowFrom":["::ffff:10.0.0.1"]}`, "without ::ffff:"},
		{team, `{"allowFrom":["fe80::1%eth0"]}`, "not an IP address"},
		{team, `{"allowFrom":["010.0.0.1"]}`, "not an IP address"},
		{team, `{"allowFrom":[""]}`, "not an IP address"},
		{team, `{"allowFrom":["office.example.com"]}`, "not an IP address"},

		{team, `{"basicAuthSecret":"shop-db"}`, ""},
		{team, `{"basicAuthSecret":"anna:secret"}`, "must be the name of a secret"},
		{team, `{"basicAuthSecret":"shop-none"}`, "does not exist"},
		{team, `{"basicAuthSecret":"blog-tls"}`, "is out of reach"},
		{"", `{"basicAuthSecret":"blog-tls"}`, "holds the certificate"},
		{"", `{"basicAuthSecret":"hook"}`, "notifier ops"},

		{team, `{` + tcp + `,"basicAuthSecret":"shop-db"}`, "basicAuthSecret needs HTTP"},
		{team, `{` + tcp + `,"compress":true}`, "compress needs HTTP"},
		{team, `{"internal":{},"allowFrom":["10.0.0.1"]}`, "is for public services"},
		{team, `{"internal":{},"basicAuthSecret":"shop-db"}`, "is for public services"},
	} {
		_, err := fsm.ApplyDescriptions{Groups: []fsm.PutGroup{httpsGroup(t, "shop-web", c.service)}}.Preview(s, c.actor)
		expectRefusal(t, fmt.Sprintf("%.100s", c.service), err, c.want)
	}
}

func TestOnlyNewClaimsNeedTheOtherTeam(t *testing.T) {
	const own = `"hosts":["shop.example.com","x.docs.example.com"]`
	s := newSiteState(t, httpsGroup(t, "rest", `{}`), httpsGroup(t, "shop-web", `{`+own+`,"https":{}}`))

	for service, want := range map[string]string{
		`{` + own + `,"https":{"hsts":"24h"},"compress":true}`: "",
		`{"hosts":["shop.example.com"],"https":{}}`:            "",
		`{` + own + `}`: "",
		`{"hosts":["shop.example.com","new.org"],"https":{}}`:     "paceline group update rest --host NAME",
		`{` + own + `,"https":{},"pathPrefix":"/api"}`:            "out of reach",
		`{` + own + `,"https":{},"listeners":[{},{"port":8002}]}`: "out of reach",
		`{"pathPrefix":"/api"}`:                                   "out of reach",
	} {
		_, err := fsm.ApplyDescriptions{Groups: []fsm.PutGroup{httpsGroup(t, "shop-web", service)}}.Preview(s, httpsTeam.Actor())
		if refusal, is := errors.AsType[*fsm.Error](err); is {
			err = fmt.Errorf("%w; %s", err, refusal.Hint)
		}
		expectRefusal(t, service, err, want)
	}

	withHTTPS := strings.TrimSuffix(guestService, "}") + `,"https":{}}`
	_, err := fsm.ApplyDescriptions{Groups: []fsm.PutGroup{httpsGroup(t, "shop-guest", withHTTPS)}}.Preview(s, httpsTeam.Actor())
	expectRefusal(t, "turning HTTPS on", err, `"docs": is out of reach`)
}

func TestPlanMarksADroppedAccessRule(t *testing.T) {
	s := newSiteState(t, httpsGroup(t, "shop-web", `{"allowFrom":["10.0.0.1"],"basicAuthSecret":"shop-db"}`))

	for service, want := range map[string]bool{
		`{"allowFrom":["10.0.0.2"],"basicAuthSecret":"shop-old"}`: false,
		`{"internal":{}}`:               false,
		`null`:                          false,
		`{"allowFrom":["10.0.0.1"]}`:    true,
		`{"basicAuthSecret":"shop-db"}`: true,
	} {
		plan, err := fsm.ApplyDescriptions{Groups: []fsm.PutGroup{httpsGroup(t, "shop-web", service)}}.Preview(s, "")
		must(t, err)
		if got := plan.Items[0].Publishes; got != want {
			t.Errorf("%s: publishes is %t", service, got)
		}
	}

	_, err := s.Suppose(start, httpsGroup(t, "shop-web", `{"basicAuthSecret":"shop-tls"}`), fsm.DeleteSecret{Secret: "shop-tls"})
	expectRefusal(t, "deleting the secret", err, "holds the passwords of group shop-web")
}

func TestRestoreKeepsAccessRules(t *testing.T) {
	c := newCertifying(t, "c")
	put := func(name string, s fsm.Service) fsm.Command {
		return fsm.PutGroup{Group: fsm.Group{Name: name, Template: "tls", MaxSize: 1, Service: &s}}
	}
	c.must(fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.PutSecret{Secret: "users", Key: "c", Sealed: []byte{1}},
		put("open", fsm.Service{Hosts: []string{"a.org"}}), put("tcp", fsm.Service{Listeners: []fsm.Listener{{Port: 9000, Protocol: fsm.ProtocolTCP}}}))
	snapshot := c.State()

	c.must(fsm.PutSecret{Secret: "users", Key: "c", Sealed: []byte{2}},
		put("open", fsm.Service{Hosts: []string{"b.org"}, AllowFrom: []string{"10.0.0.1"}, BasicAuthSecret: "users"}),
		put("tcp", fsm.Service{Hosts: []string{"c.org"}, BasicAuthSecret: "users"}))
	c.restore(snapshot)

	open, _ := c.State().Groups.Get("open")
	if s := open.Service; s.Hosts[0] != "a.org" || s.BasicAuthSecret != "users" || !slices.Equal(s.AllowFrom, []string{"10.0.0.1"}) {
		t.Errorf("%+v", s)
	}
	if tcp, _ := c.State().Groups.Get("tcp"); tcp.Service != nil {
		t.Errorf("published %+v", tcp.Service)
	}
	if secret, _ := c.State().Secrets.Get("users"); secret.Sealed[0] != 2 {
		t.Error("the earlier passwords are back")
	}
}

func TestRestrictedServiceAvoidsPublicInstanceAddresses(t *testing.T) {
	public := &fsm.Node{PrivateInstances: new(false)}
	for service, want := range map[string]bool{`{}`: true, `{"allowFrom":["10.0.0.1"]}`: false, `{"basicAuthSecret":"users"}`: false} {
		if g := httpsGroup(t, "web", service).Group; g.Allows(public) != want {
			t.Errorf("%s: allowed is %t", service, !want)
		}
	}

	node := func(name string, isPrivate bool) fsm.Command {
		return fsm.RegisterNode{Node: fsm.Node{Name: name, Incarnation: 1, Drivers: []string{"process"}, PrivateInstances: &isPrivate}}
	}
	s, restrict := newSiteState(t, node("n1", false)), httpsGroup(t, "shop-web", `{"allowFrom":["10.0.0.1"]}`)
	_, err := s.Suppose(start, restrict)
	expectRefusal(t, "only a public node", err, "clients could bypass them")
	_, err = s.Suppose(start, node("n2", true), restrict)
	expectRefusal(t, "a private node too", err, "")
}

func TestRenewReplacesOnlyAFailingOrder(t *testing.T) {
	for _, c := range []struct {
		level    int
		failedAt time.Duration // after the order began
		isKept   bool
	}{
		{fsm.LevelOperations, time.Second, true},
		{fsm.NewestLevel, time.Second, false},
		{fsm.NewestLevel, -time.Second, true},
	} {
		cluster := newCertifying(t, "c")
		cluster.must(fsm.RaiseLevel{To: c.level}, cluster.order(1))
		failure := fsm.CertificateFailure{At: cluster.row().Order.StartedAt.Add(c.failedAt)}
		cluster.must(fsm.RecordCertificateFailure{Fence: cluster.fence(), Failure: failure}, fsm.RenewCertificate{Host: tlsHost})

		if isKept := cluster.row().Order != nil; isKept != c.isKept {
			t.Errorf("%+v: kept is %t", c, isKept)
		}
	}
}

func TestFailureKeepsTheErrorOfTheOtherChallenge(t *testing.T) {
	c := newCertifying(t, "c")
	c.must(fsm.RaiseLevel{To: fsm.NewestLevel})

	for _, step := range []struct{ challenge, reason, other string }{
		{fsm.ChallengeHTTP, "404", ""},
		{fsm.ChallengeTLSALPN, "no ALPN", "http-01: 404"},
		{fsm.ChallengeTLSALPN, "refused", "http-01: 404"},
		{fsm.ChallengeHTTP, "403", "tls-alpn-01: refused"},
	} {
		c.must(fsm.RecordCertificateFailure{Fence: c.fence(), Failure: fsm.CertificateFailure{Reason: step.reason}, Challenge: step.challenge})
		if f := c.row().Failure; f.Challenge != step.challenge || f.OtherChallenge != step.other {
			t.Errorf("%+v: got %+v", step, f)
		}
	}
}

func TestResetAccessAbandonsKeys(t *testing.T) {
	for _, level := range []int{fsm.LevelOperations, fsm.NewestLevel} {
		c := newCertifying(t, "c")
		c.must(fsm.RaiseLevel{To: level}, fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
		c.issue(0)
		c.must(fsm.ScheduleRenewal{Fence: c.fence(), RenewAt: start.AddDate(0, 0, 60)})
		c.must(c.order(2), fsm.RenewClusterKey{Before: public(1), Public: public(2), Link: []byte{2}, Vault: []byte{2}, DataKey: "k2", Reset: true})

		account, _ := c.State().ACMEAccounts.Get(caDirectory)
		got := []bool{account.Exposed, c.row().RenewRequested, c.row().RenewAt.IsZero(), c.row().Order == nil, len(c.State().Sessions.CookieKeys()) == 0}
		if slices.Contains(got, level != fsm.NewestLevel) {
			t.Errorf("level %d: %v", level, got)
		}
		c.expectServing("day 0")
	}
}
