package turns_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/listeners"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
	"github.com/pacelinehq/paceline/sharding/replica"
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

func TestTheLargestPublicationArrives(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, c *chat) {
		s, text := w.open("a"), strings.Repeat("x", durablekeys.MaxFrame)
		w.useProgram(repliesWith{c, fmt.Sprintf(`{"publish": [{"text": %[1]q}, {"text": %[1]q}, {"text": %[1]q}, {"text": %[1]q}], "text": %[1]q}`, text)})
		s.mustSay(`{}`)
		pass(time.Second)
		s.want("", text, text, text, text, text)
	})
}

// repliesWith has one reply to all frames.
type repliesWith struct {
	*chat
	reply string
}

func (r repliesWith) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	if run.Kind != "" {
		return r.chat.SendTurn(ctx, run)
	}
	run.Handles = r.w.handlesOf(run.Key)
	_, err := run.Accept([]byte(r.reply))
	return err
}

// backUp copies the data into a staged keyspace, with which restore replaces it.
func (w *world) backUp() (restore func()) {
	live, _ := w.State().DurableData(group)
	staged := w.Must(fsm.StageKeyspace{Keyspace: *live, Attempt: "a", Replaces: live.ID, MinRevision: 1000}).Value.(*fsm.Keyspace)
	pass(5 * time.Second)

	s, ctx := w.Nodes()["n1"].Store, w.t.Context()
	for n := range live.Shards {
		if err := s.ReadShard(ctx, live, n, "", func(page []*replica.Entry) error { return s.RestorePage(ctx, staged, n, 0, page) }); err != nil {
			w.t.Fatal(err)
		}
	}
	return func() {
		w.Must(fsm.CommitBackup{Backup: "b", Attempt: "a", Keyspaces: 1, ClusterID: w.State().ClusterID()})
	}
}

func TestARestoreClosesListenersAndRunsTheBackupsClosingTurns(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		stays, leaves := w.openAt("n1", "a", `{"attachment": "stays"}`), w.openAt("n1", "a", `{"attachment": "leaves"}`)
		idle := w.openAt("n2", "b", `{"attachment": "idle"}`) // the backup has its cursor
		restore := w.backUp()

		leaves.Close(durablekeys.ByClient)
		later := w.openAt("n2", "a", `{"attachment": "later"}`)
		pass(time.Second)
		w.wantRoom("a", 2, `"leaves" client`)

		restore()
		go func() { _ = stays.say(`{}`) }()
		pass(3 * time.Second)
		for _, s := range []*socket{stays, later, idle} {
			s.want(durablekeys.Gap)
		}

		pass(time.Minute)
		w.wantRoom("a", 0, `"stays" gap`, `"leaves" lost`)
		w.wantRoom("b", 0, `"idle" gap`)
		w.want(strings.Join(w.room("a").Frames, " "), "")
	})
}

// stopOwner stops an instance, and lets its keys move.
func (w *world) stopOwner(id string) {
	w.Must(fsm.StopInstances{Instances: []string{id}, Cause: "a test"})
	w.Report(id, fsm.Stopped, "")
	pass(2 * time.Minute)
}

// deploy replaces the only instance with one of a new version.
func (w *world) deploy(old, next string, handles ...string) {
	w.Must(fsm.AdvanceRollout{Group: group, Revision: fsm.AnyRevision, Term: fsmtest.Term, State: fsm.RolloutSucceeded})
	g, _ := w.State().Groups.Get(group)
	w.Must(fsm.PutTemplate{Template: fsm.Template{Name: next, Driver: "process", Command: fsm.SampleCommand, Turns: true, Handles: handles}})
	w.Must(fsm.PutGroup{Group: fsm.Group{Name: group, Template: next, MaxSize: 2, Desired: 1, Service: g.Service}})
	w.Run(group, next, "worker", "127.0.0.1:2"+next[1:], fsm.Healthy)
	w.stopOwner(old)
}

func TestOnlyAVersionWithoutListenersClosesThem(t *testing.T) {
	tier.Require(t, tier.CI)
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		s := w.open("a")
		w.deploy("i1", "i2", fsm.HandlesListeners)
		s.mustSay(publishes("1"))
		pass(time.Second)
		s.want("", "1")

		w.deploy("i2", "i3")
		s.want(durablekeys.NoListeners, "1")
		_, refusal := w.tryOpen("n1", "a", `{}`)
		w.want(refusal, string(durablekeys.Unhandled))
		pass(5 * time.Minute)
		w.wantRoom("a", 1)

		w.deploy("i3", "i4", fsm.HandlesListeners)
		pass(5 * time.Minute)
		w.wantRoom("a", 0, "null version")

		s = w.open("a")
		w.stopOwner("i4") // as at size 0
		s.want("")
	})
}

// frozen is the cluster of a process that has been upgraded in place.
type frozen struct {
	*storetest.Node
	state *fsm.State
}

func (f frozen) State() *fsm.State { return f.state }

func TestARetiredProcessFollowsAReshardAndALostLeader(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		successor := w.Nodes()["n1"]
		retired := frozen{successor, w.State()}
		w.nodes["n1"].listeners = listeners.NewClient(retired, turns.NewClient(retired, successor.Store.Turns()))

		var sockets []*socket
		for _, key := range numbers(30) {
			sockets = append(sockets, w.openAt("n1", key, `{}`))
		}
		for n, change := range []func(){func() { w.Reshard(data, fsm.Layout{Shards: 7}) }, func() { w.kill("n2") }} {
			change()
			for _, s := range sockets {
				s.mustSay(publishes(fmt.Sprint(n)))
			}
			pass(2 * time.Minute)
		}

		for _, s := range sockets {
			s.want("", "0", "1")
		}
	})
}

func TestAFrameCountsItsReceiversAtOneNode(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		s := w.openAt("n1", "a", `{}`)
		for _, entry := range []string{"n1", "n2", "n1"} {
			w.openAt(entry, "a", `{}`)
		}
		pass(time.Second)

		ids := w.room("a").Present
		s.mustSay(fmt.Sprintf(`{"publish": [{"text": "all"}, {"text": "some", "to": [%q, %q, %q]}], "text": "own"}`, ids[0], ids[1], ids[2]))
		pass(time.Second)
		s.want("", "all", "some", "own")
		w.want(fmt.Sprint(s.receivers), "[3 2 1]")
	})
}

// Its own polls still find its store, and would see no news for ever.
func TestALeaderThatIsCutOffClosesItsOwnListeners(t *testing.T) {
	withChat(t, func(_ *testing.T, w *world, _ *chat) {
		leader := w.Nodes()[w.leader("a")]
		cut, stays := w.openAt(w.leader("a"), "a", `{}`), w.open("a")
		pass(time.Second)

		leader.Cut.Store(w.State())
		pass(45 * time.Second)
		cut.want(durablekeys.Lost)
		stays.mustSay(publishes("1"))

		leader.Cut.Store(nil)
		pass(time.Minute)
		stays.want("", "1")
		w.wantRoom("a", 1, "null lost")
	})
}
