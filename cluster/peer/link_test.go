package peer_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
)

var largeRequest = make([]byte, 4*mtu)

func pass(d time.Duration) { time.Sleep(d) } //archtest:ok virtual time

func (w *wires) call(from, to string, lane peer.Lane, method string, req []byte) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Second)
	defer cancel()
	_, err := w.port(from).Call(ctx, to, lane, method, req)
	return err
}

// talk has each pair of hosts exchange large requests for a while.
func (w *wires) talk(d time.Duration, pairs ...[2]string) {
	var wg sync.WaitGroup
	for _, pair := range pairs {
		wg.Go(func() {
			for until := time.Now().Add(d); time.Now().Before(until); pass(200 * time.Millisecond) {
				_ = w.call(pair[0], pair[1], peer.Bulk, "echo", largeRequest)
			}
		})
	}
	wg.Wait()
}

var ab, ac, ba = [2]string{"a", "b"}, [2]string{"a", "c"}, [2]string{"b", "a"}

func TestBrokenLinks(t *testing.T) {
	for _, c := range []struct {
		name   string
		faults map[[2]string]fault
		want   peer.BrokenLink
	}{
		{"both directions", map[[2]string]fault{ab: dropsAll, ba: dropsAll}, peer.BrokenLink{Via: "c"}},
		{"requests are lost", map[[2]string]fault{ab: dropsAll}, peer.BrokenLink{Via: "c"}},
		{"replies are lost", map[[2]string]fault{ba: dropsAll}, peer.BrokenLink{Via: "c"}},
		{"a firewall rejects", map[[2]string]fault{ab: rejects}, peer.BrokenLink{Via: "c"}},
		{"large requests are lost", map[[2]string]fault{ab: dropsLarge}, peer.BrokenLink{Via: "c", OnlyLarge: true}},
		{"large replies are lost", map[[2]string]fault{ba: dropsLarge}, peer.BrokenLink{Via: "c", OnlyLarge: true}},
		{"nobody's large packets arrive", map[[2]string]fault{ab: dropsLarge, {"c", "b"}: dropsLarge}, peer.BrokenLink{OnlyLarge: true}},
		{"nobody can dial", map[[2]string]fault{ab: blocksDials, {"c", "b"}: blocksDials}, peer.BrokenLink{}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWires(t, "a", "b", "c")
				w.talk(time.Second, ac)
				if c.faults[ab] != blocksDials && c.faults[ab] != rejects {
					w.talk(time.Second, ab)
				}
				for pair, f := range c.faults {
					w.set(pair[0], pair[1], f)
				}

				w.talk(7*time.Second, ab, ac, ba)
				if err := w.call("a", "b", peer.Bulk, "echo", largeRequest); (err == nil) != (c.want.Via != "") {
					t.Errorf("a call after the first probe: %v", err)
				}
				if w.call("a", "b", peer.Data, "echo", largeRequest) == nil {
					t.Error("another lane takes the detour")
				}

				w.talk(15*time.Second, ab, ac, ba)
				got := w.port("a").BrokenLinks()
				if len(got) != 1 {
					t.Fatalf("broken links: %+v", got)
				}
				c.want.Node, c.want.Addr, c.want.Since = "b", "b", got[0].Since
				if got[0] != c.want {
					t.Errorf("got %+v, want %+v", got[0], c.want)
				}

				for pair := range c.faults {
					w.set(pair[0], pair[1], intact)
				}
				pass(time.Minute)
				w.port("c").Close()
				if got, err := w.port("a").BrokenLinks(), w.call("a", "b", peer.Bulk, "echo", largeRequest); got != nil || err != nil {
					t.Errorf("after the repair: %+v, %v", got, err)
				}

				dials := w.countDials()
				pass(time.Hour)
				if n := w.countDials() - dials; n != 0 {
					t.Errorf("idle ports have dialled %d times", n)
				}
			})
		})
	}
}

func TestFaultOfANodeIsNoBrokenLink(t *testing.T) {
	for name, fail := range map[string]func(w *wires){
		"dead": func(w *wires) { w.port("b").Close() },
		"without power": func(w *wires) {
			for _, other := range []string{"a", "c"} {
				w.set(other, "b", dropsAll)
				w.set("b", other, dropsAll)
			}
		},
		"starting": func(w *wires) {
			w.port("b").Close()
			w.start("b")
		},
		"too busy to respond": func(w *wires) {
			for _, method := range []string{"echo", "link.echo"} {
				w.port("b").Handle(method, func(ctx context.Context, _ []byte) ([]byte, error) {
					if via := peer.CallerFrom(ctx).Via; via != "" && method == "echo" {
						t.Errorf("a call to a busy node has come through %s", via)
					}
					select {
					case <-time.After(rand.N(3*silence) + silence/2):
					case <-ctx.Done():
					}
					return nil, nil
				})
			}
		},
		"restarting again and again": func(w *wires) {
			for range 40 {
				w.port("b").Close()
				pass(rand.N(3 * time.Second))
				w.start("b").Open()
				pass(time.Second + rand.N(3*time.Second))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWires(t, "a", "b", "c")
				w.talk(time.Second, ab, ac)

				var wg sync.WaitGroup
				defer wg.Wait()
				wg.Go(func() { fail(w) })
				wg.Go(func() { w.talk(3*time.Minute, ab, ac) })
				for range 180 {
					pass(time.Second)
					if got := w.port("a").BrokenLinks(); got != nil {
						t.Fatalf("broken links: %+v", got)
					}
				}
			})
		})
	}
}

// A node that begins to respond in the middle of a probe passes the controls after it has failed the echo.
func TestEndOfAPauseStartsNoDetour(t *testing.T) {
	for pause := 2 * time.Second; pause < 8*time.Second; pause += 100 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			w := newWires(t, "a", "b", "c")
			w.talk(time.Second, ab, ac)

			w.port("b").Close()
			b := w.start("b")
			b.Handle("echo", func(ctx context.Context, _ []byte) ([]byte, error) {
				if via := peer.CallerFrom(ctx).Via; via != "" {
					t.Errorf("after a pause of %s, a call has come through %s", pause, via)
				}
				return nil, nil
			})
			time.AfterFunc(pause, b.Open)
			w.talk(15*time.Second, ab, ac)
		})
	}
}

// One client writes rising numbers while links break and heal. Whatever it was told, they are carried out in order, and at most once.
func TestDetoursKeepOrder(t *testing.T) {
	for seed := range uint64(40) {
		synctest.Test(t, func(t *testing.T) {
			w := newWires(t, "a", "b", "c", "d")
			w.keepsUnsent = true
			w.talk(time.Second, ac, [2]string{"a", "d"})

			var mu sync.Mutex
			var written []uint32
			w.port("b").Handle("write", func(ctx context.Context, req []byte) ([]byte, error) {
				pass(time.Millisecond)
				mu.Lock()
				defer mu.Unlock()
				if ctx.Err() == nil {
					written = append(written, binary.BigEndian.Uint32(req))
				}
				return nil, ctx.Err()
			})

			rng := rand.New(rand.NewPCG(seed, 0))
			pairs := [][2]string{ab, ab, ab, ba, ac, {"c", "b"}, {"d", "b"}}
			outcomes := map[uint32]error{}
			for n := range uint32(300) {
				if n%10 == 0 {
					pair := pairs[rng.IntN(len(pairs))]
					w.set(pair[0], pair[1], []fault{intact, intact, dropsAll}[rng.IntN(3)])
					pass(10 * time.Millisecond) // calls on one stream are concurrent, also those that were given up
				}
				outcomes[n] = w.call("a", "b", peer.Bulk, "write", binary.BigEndian.AppendUint32(nil, n))
				pass(300 * time.Millisecond)
			}

			mu.Lock()
			defer mu.Unlock()
			if !slices.IsSorted(written) || len(slices.Compact(slices.Clone(written))) != len(written) {
				t.Errorf("seed %d: writes were carried out as %v", seed, written)
			}
			for n, err := range outcomes {
				isWritten := slices.Contains(written, n)
				if (err == nil && !isWritten) || (errors.Is(err, peer.ErrNotSent) && isWritten) {
					t.Errorf("seed %d: write %d has ended with %v; carried out: %v", seed, n, err, isWritten)
				}
			}
		})
	}
}

// Without a relay no later stream fences the old one, and the next write may go to another replica.
func TestAbandonedRequestDoesNotArriveLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWires(t, "a", "b")
		w.port("b").Handle("write", func(context.Context, []byte) ([]byte, error) {
			t.Error("the request has arrived")
			return nil, nil
		})
		w.talk(time.Second, ab)

		w.set("a", "b", dropsAll)
		if err := w.call("a", "b", peer.Bulk, "write", nil); err == nil || errors.Is(err, peer.ErrNotSent) {
			t.Errorf("the call has ended with %v", err)
		}
		w.set("a", "b", intact)
		pass(time.Minute)
	})
}

func TestReturnFromADetourFailsNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWires(t, "a", "b", "c")
		w.port("b").Handle("slow", func(context.Context, []byte) ([]byte, error) {
			pass(300 * time.Millisecond)
			return nil, nil
		})
		w.set("a", "b", dropsAll)
		w.talk(10*time.Second, ab, ac)

		w.books["a"].heard, w.books["b"].heard = nil, nil
		w.talk(10*time.Second, ab)
		if slices.Contains(w.books["a"].heard, "b") || slices.Contains(w.books["b"].heard, "a") {
			t.Error("a detour counts as a sign of life")
		}

		w.set("a", "b", intact)
		var wg sync.WaitGroup
		for k := range 4 {
			wg.Go(func() {
				pass(time.Duration(k) * 70 * time.Millisecond)
				for range 60 {
					if err := w.call("a", "b", peer.Bulk, "slow", nil); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		if !slices.Contains(w.books["a"].heard, "b") {
			t.Error("the calls still take the detour")
		}
	})
}

func TestTunnelsLeadToMembersOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWires(t, "a", "b", "c")
		for target, isRelayed := range map[string]bool{"b": true, "c": false, "stranger": false, "127.0.0.1:1": false, "": false} {
			s, err := w.port("a").Dial(t.Context(), "c", 't')
			must(t, err)
			_, err = s.Write(append([]byte{byte(len(target))}, target...))
			must(t, err)

			if _, err = io.ReadFull(s, make([]byte, 1)); (err == nil) != isRelayed {
				t.Errorf("a tunnel to %q: %v", target, err)
			}
			s.Discard()
		}
	})
}
