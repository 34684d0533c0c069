package turns_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/listeners"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// untilIdle is after how long all pollers without news share their leaders' watches.
const untilIdle = 20 * time.Second

// openIdle opens a listener in each of twelve keys at one entry, and lets them become idle.
func (w *world) openIdle(entry string) map[string]*socket {
	sockets := map[string]*socket{}
	for _, key := range numbers(12) {
		sockets[key] = w.openAt(entry, key, `{}`)
	}
	pass(untilIdle)
	return sockets
}

// interceptCalls passes all calls of an entry through a function.
func (w *world) interceptCalls(entry string, intercept func(call []byte, send func() ([]byte, error)) ([]byte, error)) {
	direct := w.Nodes()[entry].Store.Turns()
	w.nodes[entry].client.Redirect(keyCaller(func(ctx context.Context, group, key string, call []byte) ([]byte, error) {
		return intercept(call, func() ([]byte, error) { return direct.CallLeader(ctx, group, key, call) })
	}))
}

func isWatch(call []byte) bool { return bytes.HasPrefix(call[1:], []byte(`{"watch"`)) }

// wantPromptDelivery publishes a text in each key, and allows no time for it to arrive. Earlier frames are ignored.
func (w *world) wantPromptDelivery(sockets map[string]*socket, text string) {
	w.t.Helper()
	for key, s := range sockets {
		s.mu.Lock()
		s.frames = nil
		s.mu.Unlock()

		w.publish(key, text)
		pass(10 * time.Millisecond)
		s.want("", text)
	}
}

func TestIdleListenersCostOneCallForEachLeader(t *testing.T) {
	withChat(t, func(t *testing.T, w *world, _ *chat) {
		w.Reshard(data, fsm.Layout{Shards: 16})
		var calls atomic.Int64
		w.interceptCalls("n1", func(_ []byte, send func() ([]byte, error)) ([]byte, error) {
			calls.Add(1)
			return send()
		})
		sockets := w.openIdle("n1")

		for _, text := range []string{"1", "2"} {
			calls.Store(0)
			pass(50 * time.Second) // which outlasts the claims of the last full polls
			if got, most := calls.Load(), int64(3*10); got > most {
				t.Errorf("in 50 s, the entry has sent %d calls to three leaders, want at most %d", got, most)
			}
			w.wantPromptDelivery(sockets, text)
			pass(untilIdle)
		}
	})
}

// countedReads is a cluster that counts the reads of its state.
type countedReads struct {
	*storetest.Node
	reads *atomic.Int64
}

func (c countedReads) State() *fsm.State {
	c.reads.Add(1)
	return c.Node.State()
}

func TestAWatchDoesNotPollAnUnchangedState(t *testing.T) {
	withChat(t, func(t *testing.T, w *world, _ *chat) {
		entry := countedReads{w.Nodes()["n1"], new(atomic.Int64)}
		w.nodes["n1"].listeners = listeners.NewClient(entry, w.nodes["n1"].client)
		w.openIdle("n1")

		entry.reads.Store(0)
		pass(10 * time.Second)
		if got, most := entry.reads.Load(), int64(30); got > most {
			t.Errorf("in 10 s, the entry has read its state %d times, want at most %d", got, most)
		}
	})
}

func TestListenersJoinIdleKeysWithoutWaitingForAWatch(t *testing.T) {
	withChat(t, func(t *testing.T, w *world, _ *chat) {
		first := w.openIdle("n1")

		began, second := time.Now(), map[string]*socket{}
		for key := range first {
			second[key] = w.openAt("n1", key, `{}`)
		}
		if took := time.Since(began); took >= time.Second {
			t.Errorf("the openings have taken %s of virtual time", took)
		}

		w.wantPromptDelivery(second, "1")
		for _, s := range first {
			s.want("", "1")
		}
	})
}

func TestALeaderOfTheLastReleaseGetsNoWatch(t *testing.T) {
	withChat(t, func(t *testing.T, w *world, _ *chat) {
		w.interceptCalls("n1", func(call []byte, send func() ([]byte, error)) ([]byte, error) {
			if isWatch(call) {
				t.Error("the entry has sent a watch")
			}
			response, err := send()
			var members map[string]json.RawMessage
			if call[0] != turns.CallsAudience || json.Unmarshal(response, &members) != nil {
				return response, err
			}
			delete(members, "leader")
			return json.Marshal(members)
		})
		w.wantPromptDelivery(w.openIdle("n1"), "1")
	})
}

// A leader that was rolled back refuses a watch, and a broken stream loses its response.
func TestFailingWatchesCloseNoListener(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		w.interceptCalls("n1", func(call []byte, send func() ([]byte, error)) ([]byte, error) {
			if isWatch(call) {
				return nil, errors.New("cannot decode the call for a listener")
			}
			return send()
		})
		sockets := w.openIdle("n1")
		pass(30 * time.Second)
		w.wantPromptDelivery(sockets, "1")
	})
}

// A frozen leader never responds. The call ends with the lead of the shard that has routed it, which may not be the one that moves.
func TestAWatchEndsWhenAnyOfItsShardsGetsAnotherLeader(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		var hangs atomic.Bool
		direct := w.Nodes()["n1"].Store.Turns()
		w.nodes["n1"].client.Redirect(keyCaller(func(ctx context.Context, group, key string, call []byte) ([]byte, error) {
			if isWatch(call) && hangs.Load() && w.leader(key) == "n2" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return direct.CallLeader(ctx, group, key, call)
		}))
		sockets := w.openIdle("n1")
		hangs.Store(true)
		pass(5 * time.Second)

		w.kill("n2")
		w.Until("all keys have other leaders", func() bool {
			return !slices.ContainsFunc(numbers(12), func(key string) bool { return w.leader(key) == "n2" || w.leader(key) == "" })
		})
		pass(200 * time.Millisecond)
		w.wantPromptDelivery(sockets, "1")
	})
}

func TestARetiredProcessLearnsOfARestoreFromItsWatch(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		successor := w.Nodes()["n1"]
		retired := frozen{successor, w.State()}
		w.nodes["n1"].listeners = listeners.NewClient(retired, turns.NewClient(retired, successor.Store.Turns()))
		sockets, restore := w.openIdle("n1"), w.backUp()

		restore()
		pass(200 * time.Millisecond)
		for _, s := range sockets {
			s.want(durablekeys.Gap)
		}
	})
}

func TestIdleListenersAreClosedByChangesWithoutATurn(t *testing.T) {
	for name, c := range map[string]struct {
		change func(w *world)
		want   durablekeys.Reason
	}{
		"a deletion": {want: durablekeys.Gap, change: func(w *world) {
			live, _ := w.State().DurableData(group)
			repairerOf(w.Nodes()["n1"]).Repair(w.t.Context(), live, []durablekeys.Repair{{ID: "r", Key: "a", Action: durablekeys.Delete}})
			pass(6 * time.Second)
		}},
		"a version without listeners": {want: durablekeys.NoListeners, change: func(w *world) { w.deploy("i1", "i2") }},
		"a leader that is cut off": {want: durablekeys.Lost, change: func(w *world) {
			leader := w.Nodes()[w.leader("a")]
			leader.Cut.Store(w.State())
			defer leader.Cut.Store(nil)
			pass(40 * time.Second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withChat(t, func(_ *testing.T, w *world, _ *chat) {
				s := w.openAt(w.leader("a"), "a", `{}`)
				pass(untilIdle)
				c.change(w)
				s.want(c.want)
			})
		})
	}
}

func TestAWatchDoesNotClaimAListenerWhoseEndingWasLost(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		w.interceptCalls("n1", func(call []byte, send func() ([]byte, error)) ([]byte, error) {
			if bytes.HasPrefix(call[1:], []byte(`{"end"`)) {
				return nil, errors.New("lost")
			}
			return send()
		})
		stays, leaves := w.openAt("n1", "a", `{}`), w.openAt("n1", "a", `{"attachment": "leaves"}`)
		pass(untilIdle)

		leaves.Close(durablekeys.ByClient)
		pass(50 * time.Second)
		w.wantRoom("a", 1, `"leaves" lost`)
		stays.want("")
	})
}
