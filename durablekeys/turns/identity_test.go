package turns_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// nameCookies sets the service's identity cookies, which are separated by spaces.
func (w *world) nameCookies(list string) {
	w.changeGroup(func(g *fsm.Group) { g.Service.RouteByShard.IdentityCookies = new(strings.Fields(list)) })
}

func TestWhichCookiesARepeatMustShare(t *testing.T) {
	const replayed, refused = "200 1 again", string(fsm.KeyReused)
	cases := map[string]struct{ namedFirst, first, namedThen, repeat, want string }{
		"analytics":             {"sid", "sid=a; _ga=1", "sid", "sid=a; _ga=2", replayed},
		"another order":         {"sid org", "sid=a; org=1", "org sid", "org=1;sid=a; _ga=1", replayed},
		"several fields":        {"sid", "_ga=1; sid=a", "sid", "_ga=2\r\nCookie: sid=a", replayed},
		"one absent, unchanged": {"sid org", "sid=a; _ga=1", "sid org", "sid=a; _ga=1", replayed},
		"a quoted value":        {"sid", `sid="a"; _ga=1`, "sid", `sid="a"; _ga=2`, replayed},
		"a new list, unchanged": {"", "sid=a; _ga=1", "sid", "sid=a; _ga=1", replayed},
		"no list, unchanged":    {"sid", "sid=a; _ga=1", "", "sid=a; _ga=1", replayed},
		"two lists, unchanged":  {"sid", "sid=a; _ga=1", "_ga", "sid=a; _ga=1", replayed},

		"no list":           {"", "sid=a; _ga=1", "", "sid=a; _ga=2", refused},
		"a new list":        {"", "sid=a; _ga=1", "sid", "sid=a; _ga=2", refused},
		"a removed list":    {"sid", "sid=a; _ga=1", "", "sid=a; _ga=2", refused},
		"a corrected list":  {"lang", "lang=en; sid=a", "lang sid", "lang=en", refused},
		"another user":      {"sid", "sid=a", "sid", "sid=b", refused},
		"no user":           {"sid", "sid=a; _ga=1", "sid", "_ga=1", refused},
		"another name":      {"sid", "sid=a", "sid", "xsid=a", refused},
		"a second value":    {"sid", "sid=a", "sid", "sid=a; sid=b", refused},
		"swapped values":    {"sid", "sid=b; sid=a", "sid", "sid=a; sid=b", refused},
		"a mistyped name":   {"sdi", "sid=a", "sdi", "sid=b", refused},
		"one mistyped name": {"sdi org", "sid=a; org=1", "sdi org", "sid=b; org=1", refused},
		"one empty value":   {"sid org", "sid=; sid.0=a; org=1", "sid org", "sid=; sid.0=b; org=1", refused},
		"an empty value":    {"sid", "sid=; sid.0=a", "sid", "sid=; sid.0=b", refused},
		"an open quote":     {"sid", `sid="x;a"`, "sid", `sid="x;b"`, refused},
		"an escaped quote":  {"sid", `sid="x\";a"`, "sid", `sid="x\";b"`, refused},
		"other credentials": {"sid", "sid=a", "sid", "sid=a\r\nAuthorization: ben", refused},

		"the same session":         {"sid", "sid=a; paceline=1; _ga=1", "sid", "sid=a; paceline=1; _ga=2", replayed},
		"another session":          {"sid", "sid=a; paceline=1", "sid", "sid=a; paceline=2", refused},
		"two users of one session": {"sdi", "sid=a; paceline=1", "sdi", "sid=b; paceline=1", refused},
	}

	withWorld(t, func(t *testing.T, w *world) {
		w.changeGroup(func(g *fsm.Group) { g.Service.Stickiness.Strategy = fsm.StickyShared })
		c := w.nodes["n1"].client
		for name, k := range cases {
			key := strings.ReplaceAll(name, " ", "-")
			w.nameCookies(k.namedFirst)
			w.want(w.take(c, key, "", withID, "Cookie: "+k.first), "200 1")

			w.nameCookies(k.namedThen)
			if got := w.take(c, key, "", withID, "Cookie: "+k.repeat); got != k.want {
				t.Errorf("%s: the repeat gets %q, want %q", name, got, k.want)
			}
		}
	})
}

func TestARepeatWithOtherCookiesMustShareItsBody(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.nameCookies("sid")
		c := w.nodes["n1"].client
		post := func(boundary, item string) string {
			body, contentType := formOf(boundary, item)
			return w.take(c, "form", body, withID, contentType, "Cookie: sid=a; _ga="+boundary)
		}
		w.want(post("one", "tea"), "200 1")
		w.want(post("two", "tea"), "200 1 again")
		w.want(post("two", "rum"), string(fsm.KeyReused))

		w.want(w.take(c, "plain", "", withID, "Cookie: sid=a"), "200 1")
		w.want(w.take(c, "plain", "{}", withID, "Cookie: sid=a"), string(fsm.KeyReused))
	})
}

func TestARepeatWithOtherCookiesGetsTheLateResponse(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.nameCookies("sid")
		id, first := w.await("a", withID+"\r\nCookie: sid=a; _ga=1")
		_, repeat := w.await("a", withID+"\r\nCookie: sid=a; _ga=2")

		w.respond("a", id, 200, "paid")
		w.want(<-first+", "+<-repeat, "200 paid, 200 paid again")
	})
}
