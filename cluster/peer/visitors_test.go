package peer_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/cluster/peer"
)

// A port remembers nodes with another key, but only so many, and none of its own cluster.
func TestVisitorsAreBounded(t *testing.T) {
	const remembered = 16
	ours := peer.NewSecret()
	keys, names := map[string]peer.Secret{"a": ours, "b": ours}, []string{"a", "b"}
	for k := range 2 * remembered {
		names = append(names, fmt.Sprint("foreign-", k))
		keys[names[2+k]] = peer.NewSecret()
	}
	p := withKeys(t, keys, names...)

	_, err := p[1].Call(t.Context(), "a", peer.Core, "echo", nil)
	must(t, err)
	if got := p[0].Visitors(); len(got) > 0 {
		t.Errorf("a member is a visitor: %+v", got)
	}

	for _, foreign := range p[2:] {
		if _, err := foreign.Dial(t.Context(), "a", peer.Idle); !peer.IsForeign(err) {
			t.Fatalf("dialling another cluster: %v", err)
		}
	}

	p[0].Close() // waits for the handshakes
	if got := p[0].Visitors(); len(got) != remembered || got[0].Host != "127.0.0.1" {
		t.Errorf("%d visitors, want %d: %+v", len(got), remembered, got)
	}
}
