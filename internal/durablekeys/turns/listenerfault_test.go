package turns_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/durablekeys/turns"
)

// The loss of a machine can take both a key's leader and its owner.
func TestAFrameOutlastsALostAnswerAndThenAMissingOwner(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		s := w.open("a")
		lost := time.Now()
		w.loseAnswers(func(string) bool { return time.Since(lost) < 50*time.Millisecond })
		w.beforeRuns(func(context.Context, turn) error {
			if time.Since(lost) < 15*time.Second {
				return fsm.Errorf(fsm.Unavailable, "", "", "the key has no owner")
			}
			return nil
		})

		s.mustSay(publishes("1"))
		pass(time.Second)
		s.want("", "1")
	})
}

type keyCaller func(ctx context.Context, group, key string, call []byte) ([]byte, error)

func (f keyCaller) CallLeader(ctx context.Context, group, key string, call []byte) ([]byte, error) {
	return f(ctx, group, key, call)
}

// interceptPolls passes those calls of an entry that are no turns through a function.
func (w *world) interceptPolls(entry string, intercept func(send func() ([]byte, error)) ([]byte, error)) {
	direct := w.Nodes()[entry].Store.Turns()
	w.nodes[entry].client.Redirect(keyCaller(func(ctx context.Context, group, key string, call []byte) ([]byte, error) {
		if call[0] != turns.CallsAudience {
			return direct.CallLeader(ctx, group, key, call)
		}
		return intercept(func() ([]byte, error) { return direct.CallLeader(w.t.Context(), group, key, call) })
	}))
}

func TestAnAbandonedPollDelaysNoPublication(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		var polls atomic.Int64
		w.interceptPolls(w.follower("a"), func(send func() ([]byte, error)) ([]byte, error) {
			if polls.Add(1) != 2 { // the first is a full one, which does not wait
				return send()
			}
			go func() { _, _ = send() }()
			pass(time.Millisecond)
			return nil, fsm.Errorf(fsm.UnknownOutcome, "", "", "abandoned")
		})

		s := w.open("a")
		pass(100 * time.Millisecond)
		w.publish("a", "1")
		pass(100 * time.Millisecond)
		s.want("", "1")
	})
}

// A call between nodes may have 8 MiB. The entry would repeat a poll with a larger response until it closes all its listeners.
func TestAPollForTinyFramesHasASmallResponse(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		w.interceptPolls("n1", func(send func() ([]byte, error)) ([]byte, error) {
			pass(time.Millisecond) // in which all listeners start
			response, err := send()
			if len(response) > 2<<20 {
				w.t.Errorf("a response has %d bytes", len(response))
			}
			return response, err
		})

		var sockets []*socket
		for range 5 {
			s, _ := w.tryOpen("n1", "a", `{}`)
			sockets = append(sockets, s)
		}
		for range 20 {
			w.want(w.post("a", `{"publish": [`+strings.Repeat(`{"base64": "eA=="},`, 999)+`{"text": "x"}]}`), "200 ")
		}

		for _, s := range sockets {
			s.listener.Start(s)
		}
		pass(time.Second)
		for _, s := range sockets {
			s.want("", slices.Repeat([]string{"x"}, 20_000)...)
		}
	})
}
