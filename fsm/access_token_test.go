package fsm_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// token is a token whose secret is its number.
func token(name string, number byte, groups ...string) fsm.CreateToken {
	return fsm.CreateToken{Token: fsm.Token{Name: name, Hash: bytes.Repeat([]byte{number}, 32), Role: fsm.RoleDeployer, Groups: groups}}
}

// holder proposes commands with a token, one entry for each.
type holder struct {
	t     *testing.T
	m     *fsm.Machine
	index uint64
	// elapsed is added to the time of the entries.
	elapsed time.Duration
}

func (h *holder) ask(actor string, cmd fsm.Command) error {
	h.t.Helper()
	env, err := fsm.Seal(cmd, actor, "")
	must(h.t, err)
	h.index++
	e := fsm.Entry{Time: start.Add(h.elapsed), Commands: []fsm.Envelope{env}}
	return apply(h.t, h.m, []fsm.LogEntry{{Index: h.index, Term: 1, Data: e.Encode()}})[0].Errs[0]
}

func (h *holder) must(cmds ...fsm.Command) {
	h.t.Helper()
	for _, cmd := range cmds {
		must(h.t, h.ask("admin", cmd))
	}
}

func (h *holder) actor(token string) string {
	t, err := h.m.State().Tokens.Lookup(token)
	must(h.t, err)
	return t.Actor()
}

// A node that is behind may let in somebody whose token is revoked. What he asks for is
// refused, also when the name is in use again.
func TestRevokedTokensChangeNothing(t *testing.T) {
	h := &holder{t: t, m: fsm.NewMachine()}
	if err := h.ask("admin", token("ci", 1)); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("a stranger can make tokens that stay when the cluster is closed: %v", err)
	}
	h.must(fsm.CloseCluster{Key: public(100)}, token("ci", 1), token("ci", 1))
	if err := h.ask("admin", token("ci", 2)); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("a token has replaced another one: %v", err)
	}
	old, keyspace := h.actor("ci"), fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders"}}
	if err := h.ask(old, keyspace); err != nil {
		t.Errorf("a good token is refused: %v", err)
	}
	h.must(fsm.DeleteToken{Token: "ci"})
	if err := h.ask(old, keyspace); fsm.KindOf(err) != fsm.Unauthorized {
		t.Errorf("a revoked token has made a keyspace: %v", err)
	}
	h.must(token("ci", 2))
	if err := h.ask(old, keyspace); fsm.KindOf(err) != fsm.Unauthorized {
		t.Errorf("a revoked token has made a keyspace by its successor's name: %v", err)
	}
}

// A token for some groups reaches no other one by what it says of its own.
func TestTokensOfSomeGroups(t *testing.T) {
	h := &holder{t: t, m: fsm.NewMachine()}
	template := func(name string) fsm.PutTemplate {
		return fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: "/bin/true"}}
	}
	group := func(name, template string, hosts ...string) fsm.PutGroup {
		return fsm.PutGroup{Group: fsm.Group{Name: name, Template: template, MaxSize: 3, Service: &fsm.Service{Hosts: hosts}}}
	}
	h.must(fsm.CloseCluster{Key: public(100)}, token("shop", 1, "shop-*"),
		template("shop-web"), template("payments"), group("payments", "payments", "pay.example.com"), group("shop-old", "payments", "old.example.com"))
	h.must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "shop-lent", Owners: "payments"}})
	below := group("shop-api", "shop-web", "pay.example.com")
	below.Group.Service.PathPrefix = "/login"
	other := group("shop-db", "shop-web")
	other.Group.Service.Listeners = []fsm.Listener{{Port: 5432, Protocol: fsm.ProtocolTCP}}
	bigger := group("shop-old", "payments", "old.example.com")
	bigger.Group.MaxSize = 9
	for what, c := range map[string]struct {
		cmd  fsm.Command
		kind fsm.Kind // "" if it may
	}{
		"its own group":                      {group("shop-api", "shop-web", "shop.example.com"), ""},
		"another's template":                 {group("shop-api", "payments", "shop.example.com"), fsm.Forbidden},
		"a path of another's host":           {below, fsm.Forbidden},
		"every host":                         {group("shop-api", "shop-web"), fsm.Forbidden},
		"a pattern for another's host":       {group("shop-api", "shop-web", "*.example.com"), fsm.Forbidden},
		"the size of what an admin has made": {bigger, ""},
		"a port of its own":                  {other, ""},
		"its own network":                    {fsm.PutTemplate{Template: fsm.Template{Name: "shop-vm", Driver: "webhook", SecurityGroups: []string{"shop-db"}}}, ""},
		"another's network":                  {fsm.PutTemplate{Template: fsm.Template{Name: "shop-vm", Driver: "webhook", SecurityGroups: []string{"payments"}}}, fsm.Forbidden},
		"a pin to another's instance":        {fsm.PinShard{Keyspace: "shop-lent", Instance: "i"}, fsm.Forbidden},
		"the end of such a pin":              {fsm.UnpinShard{Keyspace: "shop-lent"}, fsm.Forbidden},
		"another's shards":                   {fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "shop-carts", Owners: "payments"}}, fsm.Forbidden},
	} {
		if err := h.ask(h.actor("shop"), c.cmd); fsm.KindOf(err) != c.kind && (err != nil || c.kind != "") {
			t.Errorf("%s: %v, expected %q", what, err, c.kind)
		}
	}
}

func TestTokenRights(t *testing.T) {
	limited := fsm.Token{Role: fsm.RoleDeployer, Groups: []string{"shop-*", "cart"}, Data: []string{"orders:rw", "log-*:r"}}
	for name, covered := range map[string]bool{"shop-web": true, "cart": true, "carts": false, "shop": false, "": false} {
		if limited.Covers(name) != covered {
			t.Errorf("%q is covered: %v", name, !covered)
		}
	}
	for _, c := range []struct {
		keyspace     string
		read, change bool
	}{{"orders", true, true}, {"log-web", true, false}, {"other", false, false}} {
		if limited.MayUseData(c.keyspace, false) != c.read || limited.MayUseData(c.keyspace, true) != c.change {
			t.Errorf("the rights on %s are not %v, %v", c.keyspace, c.read, c.change)
		}
	}
	admin := fsm.Token{Role: fsm.RoleAdmin}
	if !admin.Covers("") || !admin.MayUseData("orders", true) {
		t.Error("an admin may not all")
	}
}

// While an open cluster closes, strangers still reach some nodes: no token is made before the
// key that they have seen is renewed.
func TestNoTokensWhileClosing(t *testing.T) {
	h := &holder{t: t, m: fsm.NewMachine()}
	h.must(fsm.CloseCluster{Key: public(1), Vault: []byte{1}, DataKey: "k0", Purge: true}, fsm.AdmitMember{NewMember: comes("n1", 11, 1)})
	if err := h.ask("admin", token("stranger", 1)); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("a token is made while the cluster closes: %v", err)
	}
	h.must(renews(h.m.State(), "", 2), token("ci", 1))
}
