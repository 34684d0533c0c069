package turns_test

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// reconnect opens a listener as a client does that waits for five seconds, and reports whether it has got one in time.
func (w *world) reconnect(key string) bool {
	client := leaving(time.Now().Add(5 * time.Second))
	_, l, _ := w.nodes["n1"].listeners.Open(w.t.Context(), group, key, []byte("GET / HTTP/1.1\r\n\r\n"), client)
	if l == nil {
		return false
	}

	s := &socket{w: w, listener: l}
	l.Start(s)
	if client.HasLeft() {
		s.Close(durablekeys.ByClient)
		return false
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.sockets = append(w.sockets, s)
	return true
}

// All listeners of a key lose their connections, and each turn takes 100 ms. Meanwhile a client posts each second.
func TestAStormOfReconnectsEnds(t *testing.T) {
	tier.Require(t, tier.CI)
	const listeners = 300
	withWorld(t, func(t *testing.T, w *world) {
		var lost []*socket
		for range listeners {
			lost = append(lost, w.open("lobby"))
		}
		w.useProgram(senderFunc(func(run *durablekeys.Run) string {
			run.Handles = []string{fsm.HandlesListeners}
			pass(100 * time.Millisecond)
			return `{}`
		}))

		var wg sync.WaitGroup
		var back, served atomic.Int64
		began := time.Now()
		goesOn := func() bool { return back.Load() < listeners && time.Since(began) < 2*time.Minute }
		for n, s := range lost {
			s.Close(durablekeys.ByClient)
			wg.Go(func() {
				for random := rand.New(rand.NewPCG(uint64(n), 0)); goesOn(); {
					pass(time.Duration(random.Int64N(int64(5 * time.Second))))
					if w.reconnect("lobby") {
						back.Add(1)
						return
					}
				}
			})
		}

		var posts int64
		for ; goesOn(); pass(time.Second) {
			posts++
			wg.Go(func() {
				client := leaving(time.Now().Add(10 * time.Second))
				_, err := w.nodes["n2"].client.TakeTurn(t.Context(), group, "lobby", []byte("POST / HTTP/1.1\r\n\r\n"), nil, client)
				if err == nil && !client.HasLeft() {
					served.Add(1)
				}
			})
		}

		took, connected := time.Since(began), back.Load()
		wg.Wait()
		t.Logf("%d listeners are back after %s, and %d of %d posts were served", connected, took, served.Load(), posts)
		if connected < listeners || 10*served.Load() < 9*posts {
			t.Fail()
		}
	})
}
