package peer_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
)

func TestASessionMovesToTheDetour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWires(t, "a", "b", "c")
		relays := make(chan string, 2)
		w.port("b").HandleStream(peer.Session, func(s *peer.Stream) {
			relays <- s.Peer.Via
			s.WaitEnd()
		})
		w.talk(time.Second, ac)

		dial := func(wantRelay string) *peer.Stream {
			t.Helper()
			s, err := w.port("a").DialSession(t.Context(), "b")
			if err != nil {
				t.Fatal(err)
			}
			if relay := <-relays; relay != wantRelay {
				t.Errorf("the session has the relay %q, want %q", relay, wantRelay)
			}
			return s
		}

		direct, ended := dial(""), make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = io.Copy(io.Discard, direct)
		}()

		w.set("a", "b", dropsAll)
		w.port("a").Suspect("b")
		select {
		case <-ended:
		case <-time.After(30 * time.Second):
			t.Fatal("the session still hangs on the broken link")
		}
		dial("c").Discard()
	})
}
