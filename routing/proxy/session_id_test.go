package proxy_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

var shared = fsm.Stickiness{Strategy: fsm.StickyShared}

// withCookie returns a visitor who has a cookie already.
func (s *sessionSite) withCookie(name, value string) *visitor {
	v := s.visitor()
	v.cookies[name] = &http.Cookie{Value: value, Expires: s.Now().Add(100 * lifeTTL)}
	return v
}

// withPlainTicket returns a visitor and its session, whose sticky cookie has the plain name, as releases up to 0.8.0 set it.
func (s *sessionSite) withPlainTicket(name string) (v *visitor, id string) {
	first := s.visitor()
	id = first.get()
	return s.withCookie(name, first.cookies[name+".sticky"].Value), id
}

func TestNoClientChoosesItsID(t *testing.T) {
	for _, strategy := range []string{fsm.StickyShared, fsm.StickyHash} {
		s := newSessionSite(t, fsm.Stickiness{Strategy: strategy})
		if strategy == fsm.StickyShared {
			s.putData("anna", 0)
		}
		v := s.visitor()
		issued := v.get()
		stamp := "; paceline.expires=" + v.cookies["paceline.expires"].Value

		for _, c := range []struct{ name, id, more string }{
			{"paceline", "anna", ""},
			{"paceline", "anna", stamp},
			{"paceline", "01" + strings.Repeat("5a", 15), ""},
			{"paceline.new", "anna", ""},
		} {
			if got := s.visitor().get("Cookie: " + c.name + "=" + c.id + c.more); got == c.id || len(got) != len(issued) {
				t.Errorf("%s: %v has got the session %q", strategy, c, got)
			}
		}
		if n := s.p.Event("web", "bad_cookie"); n != 3 {
			t.Errorf("%s: %d cookies count as refused", strategy, n)
		}
		if s.withCookie("paceline", issued).get() != issued {
			t.Errorf("%s: an issued ID needs its stamp", strategy)
		}
	}
}

func TestAProgramSetsAnID(t *testing.T) {
	for _, c := range []struct {
		name, header, field string
		isFirst, isAccepted bool
	}{
		{"a login", "X-Page: 1", "paceline=anna; Max-Age=60", false, true},
		{"in quotes", "X-Page: 1", `paceline="anna"`, false, true},
		{"the last field", "X-Page: 1", "paceline=; Max-Age=0|Set-Cookie: paceline=anna", false, true},
		{"beside a pending cookie", "Sec-Fetch-Dest: image", "paceline=anna", true, true},
		{"in the first response", "X-Page: 1", "paceline=anna", true, false},
		{"a deletion", "X-Page: 1", "paceline=anna; Max-Age=0", false, false},
		{"a deletion by date", "X-Page: 1", "paceline=anna; Expires=Thu, 01 Jan 1970 00:00:01 GMT", false, false},
	} {
		s := newSessionSite(t, shared)
		v := s.visitor()
		if !c.isFirst {
			v.get()
		}
		v.get(c.header, "X-Respond: Set-Cookie: "+c.field)

		got := s.withCookie("paceline", "anna").get("Cookie: paceline.expires=" + v.cookies["paceline.expires"].Value)
		if (got == "anna") != c.isAccepted {
			t.Errorf("%s: the session is %s", c.name, got)
		}
	}
}

func TestAProgramThatRepeatsARefusedIDDoesNotSignIt(t *testing.T) {
	s := newSessionSite(t, shared)
	issued := s.visitor().get()
	for _, cookies := range []string{
		"paceline=anna",
		`paceline="anna"`,
		"paceline=%61nna",
		"paceline=anna; paceline.new=" + issued,
		"paceline=" + issued + "; paceline=anna",
		"paceline=" + issued + `; paceline="\141nna"`,
		"paceline=" + issued + "; Paceline=anna",
	} {
		v := s.visitor()
		v.get("Cookie: "+cookies, "Sec-Fetch-Dest: image", "X-Respond: Set-Cookie: paceline=anna; Max-Age=60")
		if v.get() == "anna" {
			t.Errorf("a client has chosen its ID with %s", cookies)
		}
	}
}

func TestAProgramReplacesAQuotedID(t *testing.T) {
	s := newSessionSite(t, shared)
	v := s.visitor()
	v.get(`Cookie: paceline="`+s.visitor().get()+`"`, "X-Respond: Set-Cookie: paceline=anna; Max-Age=60")
	if got := v.get(); got != "anna" {
		t.Errorf("the session is %s", got)
	}
}

func TestAnIDInUseOutlivesItsKey(t *testing.T) {
	s := newSessionSite(t, shared)
	v := s.visitor()
	id := v.get()
	for range 4 {
		s.rotateKeys(10)
		s.pass(lifeTTL * 3 / 4)
		if got := v.get(); got != id {
			t.Fatalf("session %s has become %s", id, got)
		}
	}
}

func TestAnUnconfirmedNodeDoesNotReplaceACookieThatItRefuses(t *testing.T) {
	s := newSessionSite(t, shared)
	s.Unconfirmed.Store(true)
	v := s.withCookie("paceline", "anna")
	if id := v.get(); id == "anna" || v.cookies["paceline"].Value != "anna" {
		t.Errorf("the session is %s, and the cookie %v", id, v.cookies["paceline"])
	}
}

func TestUnsignedIDsSurviveTheUpgrade(t *testing.T) {
	s := newSessionSiteAt(t, fsm.LevelProducts, shared)
	s.script("b", respondsAsAsked)
	s.putData("cart", 10*lifeTTL)
	anna := s.withCookie("paceline", "anna")

	s.pass(time.Minute)
	s.Must(fsm.RaiseLevel{To: fsm.LevelDefaults})
	s.pass(time.Minute)
	s.putData("later", 10*lifeTTL)
	for range 3 {
		if id := anna.get(); id != "anna" {
			t.Fatalf("a session in use has become %s", id)
		}
		s.pass(lifeTTL * 3 / 4)
	}

	for id, isAccepted := range map[string]bool{"anna": false, "later": false, "cart": true} {
		if got := s.withCookie("paceline", id).get(); (got == id) != isAccepted {
			t.Errorf("after the ttl, the bare ID %s gets the session %s", id, got)
		}
	}

	s.Group("newer", &fsm.Service{Hosts: []string{"b.test"}, Stickiness: shared})
	if _, hadUnsigned := s.State().UnsignedIDsUntil("newer"); hadUnsigned {
		t.Error("a group from after the upgrade accepts unsigned IDs")
	}
}

func TestAnUnsignedIDSurvivesAStreamAcrossTheUpgrade(t *testing.T) {
	const day = 24 * time.Hour
	random := strings.Repeat("5a", 16)
	for _, c := range []struct {
		name, id              string
		after                 time.Duration
		isStream, isContinued bool
	}{
		{"a long stream", random, 29 * day, true, true},
		{"beyond the cookie's life", random, 31 * day, true, false},
		{"no stream", random, day, false, false},
		{"an ID that can be guessed", "anna", day, true, false},
	} {
		s := newSessionSiteAt(t, fsm.LevelProducts, fsm.Stickiness{Strategy: fsm.StickyHash})
		s.script("b", respondsAsAsked)
		v := s.withCookie("paceline", c.id)
		if c.isStream { // the stamp of level 16 has no proof
			v.cookies["paceline.expires"] = &http.Cookie{Value: fmt.Sprint(s.Now().Add(lifeTTL).Unix(), "s")}
		}
		for _, cookie := range v.cookies {
			cookie.Expires = s.Now().Add(100 * day)
		}

		s.pass(time.Minute)
		s.Must(fsm.RaiseLevel{To: fsm.LevelDefaults})
		s.pass(c.after)
		if got := v.get(); (got == c.id) != c.isContinued {
			t.Errorf("%s: the session is %s", c.name, got)
		}
	}
}

func TestUnsignedIDsSurviveARestore(t *testing.T) {
	for _, c := range []struct {
		name                   string
		level                  int
		isUpgraded, isAccepted bool
	}{
		{"from level 16", fsm.LevelProducts, false, true},
		{"from an upgraded cluster", fsm.LevelProducts, true, true},
		{"from a cluster that has always signed", fsm.LevelDefaults, false, false},
	} {
		source := newSessionSiteAt(t, c.level, shared)
		source.putData("cart", 10*lifeTTL)
		source.pass(time.Minute)
		if c.isUpgraded {
			source.Must(fsm.RaiseLevel{To: fsm.LevelDefaults})
		}

		s := newSessionSiteAt(t, fsm.NewestLevel, shared)
		s.pass(2 * lifeTTL)
		s.Must(slices.Collect(source.State().RestoreCommands())...)
		s.script("b", respondsAsAsked)
		if got := s.withCookie("paceline", "cart").get(); got == "" || (got == "cart") != c.isAccepted {
			t.Errorf("%s: the session is %q", c.name, got)
		}
	}
}

func TestAStickyCookieLeavesAnEarlierLoginAlone(t *testing.T) {
	for name, logIn := range map[string]func(*sessionSite) *visitor{
		"set by a script": func(s *sessionSite) *visitor { return s.withCookie("paceline", "login") },
		"beside a pending cookie": func(s *sessionSite) *visitor {
			v := s.visitor()
			v.get("Sec-Fetch-Dest: image", "X-Respond: Set-Cookie: paceline=login; Max-Age=86400")
			return v
		},
	} {
		v := logIn(newSessionSite(t, sticky))
		id := v.get()
		if got := v.get(); got != id || v.cookies["paceline"].Value != "login" {
			t.Errorf("%s: session %s has become %s, and the login %v", name, id, got, v.cookies["paceline"])
		}
	}
}

func TestDeletingARenamedStickyCookieEndsTheSession(t *testing.T) {
	for _, c := range []struct {
		pagesBefore int
		deleted     string
	}{{0, "till"}, {0, "till.sticky"}, {1, "till.sticky"}} {
		s := newSessionSiteAt(t, fsm.OldestLevel, fsm.Stickiness{Strategy: fsm.StickyTable, CookieName: "till"})
		s.script("b", respondsAsAsked)
		v, id := s.withPlainTicket("till")

		for range c.pagesBefore {
			v.get()
		}
		v.get("X-Respond: Set-Cookie: " + c.deleted + "=; Max-Age=0")
		if v.get() == id {
			t.Errorf("after %d pages, the session survives the deletion of %s", c.pagesBefore, c.deleted)
		}
	}
}

func TestATicketReplacesACookieThatIsNotThePrograms(t *testing.T) {
	hexID := strings.Repeat("5a", 16)
	for _, c := range []struct {
		name, cookies string
		isReplaced    bool
	}{
		{"an ID of another strategy", "paceline=" + hexID + "; paceline.expires=1", true},
		{"emptied by a logout", "paceline=", true},
		{"a login that looks like an ID", "paceline=" + hexID, false},
		{"an ID that the program has set", "paceline=anna; paceline.expires=1", false},
	} {
		v := newSessionSite(t, sticky).visitor()
		id := v.get("Cookie: " + c.cookies)
		v.get("X-Respond: Set-Cookie: paceline=; Max-Age=0")
		if hasEnded := v.get() != id; hasEnded != c.isReplaced {
			t.Errorf("%s: a logout has ended the session: %v", c.name, hasEnded)
		}
	}
}

func TestAStickyCookieLeavesTheProgramsCookieAlone(t *testing.T) {
	for _, name := range []string{"JSESSIONID", "paceline"} {
		for _, isLoginFirst := range []bool{true, false} {
			s := newSessionSite(t, fsm.Stickiness{Strategy: fsm.StickyTable, CookieName: name})
			v := s.visitor()
			if !isLoginFirst {
				v.get()
			}
			if name == "JSESSIONID" && v.cookies[name] != nil {
				t.Errorf("the program gets a ticket as its %s", name)
			}

			id := v.get("X-Respond: Set-Cookie: " + name + "=login; Max-Age=86400")
			for range 3 {
				if got := v.get(); got != id || v.cookies[name].Value != "login" {
					t.Fatalf("%s: session %s has become %s, and the login %v", name, id, got, v.cookies[name])
				}
				s.pass(lifeTTL * 3 / 4)
			}
			if n := s.p.Event("web", "bad_cookie"); n != 0 {
				t.Errorf("%s: %d cookies count as refused", name, n)
			}
		}
	}
}

func TestAStickyCookieIsRenamedAfterTheUpgrade(t *testing.T) {
	s := newSessionSiteAt(t, fsm.OldestLevel, fsm.Stickiness{Strategy: fsm.StickyTable, CookieName: "till"})
	s.script("b", respondsAsAsked)
	v, id := s.withPlainTicket("till")

	got := v.get()
	delete(v.cookies, "till")
	if got != id || v.get() != id {
		t.Errorf("session %s has become %s, with the cookies %v", id, got, v.cookies)
	}
}
