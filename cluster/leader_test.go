package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
)

// spell is one run of a leader's job.
type spell struct {
	node string
	term uint64
	ctx  context.Context
}

// withJobs registers a job on every node and reports its runs.
func withJobs(t *testing.T, f *fleet, run func(s spell) error) {
	t.Helper()
	for _, n := range f.nodes {
		n.opened = func(c *cluster.Cluster) {
			c.WhileLeader("job", func(ctx context.Context, term uint64) error { return run(spell{n.name, term, ctx}) })
		}
	}
	f.start(f.nodes...)
	f.settled()
}

func TestLeaderWorkFollowsLeadership(t *testing.T) { virtual(t, testLeaderWorkFollowsLeadership) }

func testLeaderWorkFollowsLeadership(t *testing.T) {
	f := newFleet(t, 3)
	spells := make(chan spell, 100)
	withJobs(t, f, func(s spell) error {
		spells <- s
		<-s.ctx.Done()
		return s.ctx.Err()
	})
	// A busy machine may hold elections that nobody asked for; their runs are skipped.
	runOn := func(name string, afterTerm uint64) spell {
		for {
			select {
			case s := <-spells:
				if s.node == name && s.term > afterTerm {
					return s
				}
			case <-within(t).Done():
				t.Fatalf("no job runs on %s after term %d", name, afterTerm)
			}
		}
	}
	first := runOn(f.leader().name, 0)

	successor := f.followers()[0].name
	f.transferTo(successor, f.leader)
	<-first.ctx.Done()
	second := runOn(successor, first.term)

	f.transferTo(first.node, func() *node { return f.followers()[0] })
	<-second.ctx.Done()
	runOn(first.node, second.term)

	if err := f.leader().TransferLeadership(within(t), "n9"); fsm.KindOf(err) != fsm.NotFound {
		t.Errorf("a transfer to an unknown node: %v", err)
	}
}

func TestLeaderWorkIsTriedAgain(t *testing.T) { virtual(t, testLeaderWorkIsTriedAgain) }

func testLeaderWorkIsTriedAgain(t *testing.T) {
	f := newFleet(t, 1)
	var runs atomic.Int32
	withJobs(t, f, func(s spell) error {
		switch runs.Add(1) {
		case 1:
			return errors.New("a failure")
		case 2:
			panic("a bug")
		}
		<-s.ctx.Done()
		return nil
	})
	f.until("the job runs a third time", func() bool { return runs.Load() >= 3 })
}

func TestPoisonousCommandIsRefusedAlone(t *testing.T) {
	f := newFleet(t, 3)
	for _, n := range f.nodes { // before the start, because the leader proposes commands of its own
		n.opened = func(c *cluster.Cluster) { c.PoisonOn(func(e fsm.Envelope) bool { return e.RequestID == "poison" }) }
	}
	f.start(f.nodes...)
	f.settled()
	for _, n := range f.nodes {
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				ctx := within(t)
				if i == 7 {
					_, err := n.Propose(fsm.WithRequestID(ctx, "poison"), put("poison"))
					if fsm.KindOf(err) != fsm.Internal {
						t.Errorf("the poisonous command on %s: %v", n.name, err)
					}
					return
				}
				if _, err := n.Propose(ctx, put(fmt.Sprintf("%s-%d", n.name, i))); err != nil {
					t.Errorf("a write beside it on %s: %v", n.name, err)
				}
			})
		}
		wg.Wait()
		if n.State().Templates.Has("poison") {
			t.Error("the poisonous command was applied")
		}
	}
}

// stranger is a command of a version that nobody here has.
type stranger struct{}

func (stranger) Name() string               { return "FromTheFuture" }
func (stranger) Apply(*fsm.Tx) (any, error) { return nil, nil }

func TestUnknownCommandIsNotProposed(t *testing.T) { virtual(t, testUnknownCommandIsNotProposed) }

func testUnknownCommandIsNotProposed(t *testing.T) {
	f := running(t, 3)
	for _, n := range f.nodes {
		if _, err := n.Propose(within(t), stranger{}); fsm.KindOf(err) != fsm.Internal {
			t.Errorf("an unknown command: %v", err)
		}
		mustPut(t, n.Cluster, "after-"+n.name)
	}
}

// newerRaise is a RaiseLevel as a newer version sends it: the proposer's own check lets it pass.
type newerRaise struct{ fsm.RaiseLevel }

func TestLeaderRefusesAnUnknownLevel(t *testing.T) { virtual(t, testLeaderRefusesAnUnknownLevel) }

func testLeaderRefusesAnUnknownLevel(t *testing.T) {
	f := running(t, 3)
	raise := newerRaise{fsm.RaiseLevel{To: fsm.NewestLevel + 1}}
	for _, n := range f.nodes {
		if _, err := n.Propose(within(t), raise); fsm.KindOf(err) != fsm.Invalid {
			t.Errorf("an unknown level through %s: %v", n.name, err)
		}
		mustPut(t, n.Cluster, "after-"+n.name)
	}
}

func TestErrorsOfCommandsComeBack(t *testing.T) { virtual(t, testErrorsOfCommandsComeBack) }

func testErrorsOfCommandsComeBack(t *testing.T) {
	f := running(t, 3)
	for _, n := range f.nodes {
		_, err := n.Propose(within(t), fsm.DeleteTemplate{Template: "none"})
		if fsm.KindOf(err) != fsm.NotFound {
			t.Errorf("deleting nothing on %s: %v", n.name, err)
		}
	}
}

func TestRequestIDAppliesOnce(t *testing.T) { virtual(t, testRequestIDAppliesOnce) }

func testRequestIDAppliesOnce(t *testing.T) {
	f := running(t, 3)
	for i, n := range f.nodes {
		res, err := n.Propose(fsm.WithRequestID(within(t), "same"), put("t"))
		must(t, err)
		if res.Replayed != (i > 0) {
			t.Errorf("attempt %d is replayed: %v", i, res.Replayed)
		}
	}
	if row, _ := f.nodes[2].State().Templates.Get("t"); row.Version != 1 {
		t.Errorf("the template has version %d", row.Version)
	}
}

func TestCallsBetweenNodes(t *testing.T) {
	f := running(t, 3)
	for _, n := range f.nodes {
		n.Handle("echo", func(_ context.Context, req []byte) ([]byte, error) {
			return append([]byte(n.name+":"), req...), nil
		})
		n.Handle("fail", func(context.Context, []byte) ([]byte, error) {
			return nil, fsm.Errorf(fsm.NotFound, "log", "x", "does not exist").WithHint("a hint")
		})
		n.Handle("panic", func(context.Context, []byte) ([]byte, error) { panic("a bug") })
		n.Handle("big", func(context.Context, []byte) ([]byte, error) { return make([]byte, 9<<20), nil })
	}
	for _, from := range f.nodes {
		for _, to := range f.nodes {
			got, err := from.Call(within(t), to.name, "echo", []byte("hi"))
			if err != nil || string(got) != to.name+":hi" {
				t.Errorf("%s to %s: %q, %v", from.name, to.name, got, err)
			}
		}
	}
	a, b := f.nodes[0], f.nodes[1].name
	if _, err := a.Call(within(t), b, "fail", nil); fsm.KindOf(err) != fsm.NotFound {
		t.Errorf("an error of the handler: %v", err)
	}
	for method, kind := range map[string]fsm.Kind{"panic": fsm.Internal, "nothing": fsm.Unavailable, "big": fsm.TooLarge} {
		if _, err := a.Call(within(t), b, method, nil); fsm.KindOf(err) != kind {
			t.Errorf("%s: %v", method, err)
		}
	}
	if _, err := a.Call(within(t), b, "echo", make([]byte, 9<<20)); err == nil {
		t.Error("a request beyond the limit was sent")
	}
	if _, err := a.Call(within(t), "n9", "echo", nil); fsm.KindOf(err) != fsm.NotFound {
		t.Errorf("an unknown node: %v", err)
	}
	if got, err := a.Call(within(t), b, "echo", []byte("x")); err != nil || string(got) != b+":x" {
		t.Errorf("after all that: %q, %v", got, err)
	}
}
