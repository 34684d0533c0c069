package session_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/routing/session"
)

func TestSignedIDs(t *testing.T) {
	k := keys(t, secret(2), secret(1))
	id, proof := k.NewID("web"), k.Proof("web", "anna")

	for name, c := range map[string]struct {
		keys  *session.Keys
		group string
		want  bool
	}{
		"the same ring":          {k, "web", true},
		"without the newest key": {keys(t, secret(1)), "web", true},
		"after a rotation":       {keys(t, secret(3), secret(2), secret(1)), "web", true},
		"another group":          {k, "shop", false},
		"an unknown key":         {keys(t, secret(3)), "web", false},
		"another secret":         {keys(t, session.Secret{ID: 1}), "web", false},
	} {
		if c.keys.IsIssued(c.group, id) != c.want || c.keys.IsProof(c.group, "anna", proof) != c.want {
			t.Errorf("%s: want %t for the ID and the proof", name, c.want)
		}
	}

	for n := range len(id) {
		for _, other := range "09afAFx" {
			if changed := id[:n] + string(other) + id[n+1:]; changed != id && k.IsIssued("web", changed) {
				t.Errorf("%s passes for %s", changed, id)
			}
		}
	}
	if k.IsProof("web", "bert", proof) || k.IsProof("web", "anna", proof[:2]) || k.IsProof("web", "anna", nil) {
		t.Error("a proof passes for another ID, or without its signature")
	}
}

func TestCheckingAnIDDoesNotAllocate(t *testing.T) {
	k, long := keys(t, secret(1)), strings.Repeat("a", session.MaxID)
	id, proof := k.NewID("web"), k.Proof("web", long)
	check := func() {
		if !k.IsIssued("web", id) || !k.IsProof("web", long, proof) {
			t.Error("refused")
		}
	}
	if n := testing.AllocsPerRun(100, check); n > 0 {
		t.Errorf("it allocates %v times", n)
	}
}
