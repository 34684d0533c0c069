package diagnosis_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestGroupsThatShareACookie(t *testing.T) {
	for _, hosts := range [][2][]string{{nil, nil}, {nil, {"a.b.test"}}, {{"a.b.test"}, {"*.b.test"}}, {{"a.b.test"}, {"a.b.test"}}} {
		c := newCluster(t)
		put := func(group string, k int, cookie string) {
			st := fsm.Stickiness{Strategy: fsm.StickyTable, CookieName: cookie}
			c.Group(group, &fsm.Service{Listeners: []fsm.Listener{{Port: 8001 + k}}, Hosts: hosts[k], Stickiness: st})
		}

		put("shop", 0, "paceline")
		put("wiki", 1, "paceline")
		p := c.expect("session_cookie_shared wiki")[0]
		contains(t, p.Message, "groups shop and wiki")
		contains(t, p.Hint, "paceline group update wiki --session-cookie")

		put("wiki", 1, "wiki")
		c.expect()
	}
}
