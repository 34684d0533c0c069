package cluster_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
)

type world = cluster.World

var errSilent = errors.New("no answer")

func leads(w *world) { w.Leader = "n1" }

func wantOrders(t *testing.T, f *cluster.Fake, what string, after time.Duration, want string) {
	t.Helper()
	if got := f.Orders(after); got != want {
		t.Errorf("%s: the orders are %q, not %q", what, got, want)
	}
}

func TestRolesGainRightsOnlyByProof(t *testing.T) {
	for from, steps := range cluster.RoleSteps {
		for event, to := range steps {
			_, voted, was := from.Rights()
			hears, votes, is := to.Rights()
			if votes && !hears || votes && !voted && !slices.Contains(cluster.VotingEvents, event) || is && !was && (event != cluster.Confirms || !voted) {
				t.Errorf("event %d leads from role %d to %d", event, from, to)
			}
		}
	}
}

func TestCrashDetection(t *testing.T) {
	for _, c := range []struct {
		what        string
		n2, n3      cluster.Other
		soon, later string
	}{
		{what: "the same process answers", n2: cluster.Other{Inc: 1}},
		{what: "it is only slow", n2: cluster.Other{Err: peer.ErrSlow}, n3: cluster.Other{SeesNoLeader: true}},
		{what: "silent here, but not for a peer", n2: cluster.Other{Err: errSilent}},
		{what: "silent for a peer, too", n2: cluster.Other{Err: errSilent}, n3: cluster.Other{SeesNoLeader: true}, soon: "campaign"},
		{what: "refused", n2: cluster.Other{Err: syscall.ECONNREFUSED}, soon: "campaign"},
		{what: "another process", n2: cluster.Other{Inc: 2}, soon: "campaign"},
		{what: "a longer log goes first", n2: cluster.Other{Inc: 2}, n3: cluster.Other{Last: 11}, later: "campaign"},
	} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			f.Set(func(w *world) { *w.Others["n2"], *w.Others["n3"] = c.n2, c.n3 })
			f.RunFailover()
			f.BreakStream()
			wantOrders(t, f, c.what, time.Millisecond, c.soon)
			wantOrders(t, f, c.what, time.Second, c.later)
		})
	}
}

func TestStuckLeaderTellsTheBestFollower(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.RunFailover()
		f.Set(func(w *world) { w.Stuck, w.Others["n3"].Last = time.Second, 11 })
		wantOrders(t, f, "a follower", time.Second, "")
		f.Set(leads)
		wantOrders(t, f, "the leader", time.Second, "stall true, tell n3")
		f.Set(func(w *world) { w.Stuck = 0 })
		wantOrders(t, f, "the disk is back", time.Second, "stall false")
	})
}

func TestJobsOfTwoTermsNeverOverlap(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.RunLeadership(func(ctx context.Context, term uint64) error {
			f.Order("begin %d", term)
			<-ctx.Done()
			<-time.After(time.Second)
			f.Order("end %d", term)
			return nil
		})
		f.Set(leads)
		f.Set(func(w *world) { w.Leader = "" })
		f.Set(func(w *world) { w.Leader, w.Term, w.Others["n3"].Term = "n1", 6, 6 })
		wantOrders(t, f, "two terms", time.Minute, "begin 5, end 5, begin 6")
		f.Set(func(w *world) { w.Leader = "" })
		wantOrders(t, f, "its followers are still in its term", time.Minute, "campaign, end 6")
	})
}

func TestStrongReadNeedsAQuorumInItsTerm(t *testing.T) {
	for _, c := range []struct {
		n3   cluster.Other
		want string
	}{{cluster.Other{Term: 5}, "reach 10"}, {cluster.Other{Term: 6}, ""}, {cluster.Other{Term: 4}, ""}, {cluster.Other{Err: errSilent}, ""}} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			f.Set(func(w *world) { w.Leader, w.Others["n2"].Err, *w.Others["n3"] = "n1", errSilent, c.n3 })
			_, err := f.Reads().StrongState(t.Context())
			if _, _, confirmed := f.Role(); confirmed != (c.want != "") || confirmed != (err == nil) {
				t.Errorf("with %+v: confirmed is %t, and the read ends with %v", c.n3, confirmed, err)
			}
			wantOrders(t, f, "a read", 0, c.want)
		})
	}
}

func TestVoteIsTakenOnlyWithAQuorumOfTheOthers(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) { w.Leader, w.Others["n2"].Err = "n1", errSilent })
		remove, admit := f.Members()
		if a, b := remove("n3"), admit("n3"); fsm.KindOf(a) != fsm.Conflict || fsm.KindOf(b) != fsm.NoLeader {
			t.Errorf("while n2 is silent, removing n3 ends with %v, and admitting it with %v", a, b)
		}
		if err := errors.Join(admit("n2"), remove("n2")); err != nil {
			t.Error(err)
		}
		wantOrders(t, f, "n2", 0, "DemoteVoter n2, RemoveServer n2, propose fsm.RemoveNode, renew")
	})
}

func TestNodeWithoutALogVotesOnlyAfterItsAdmission(t *testing.T) {
	for old, want := range map[bool]string{false: "vote for n2 in 5 while voting is false, save", true: "save"} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			f.Set(func(w *world) { w.NoLog, w.Others["n2"].Old = true, old })
			f.RunAdmission()
			wantOrders(t, f, "without a leader", time.Second, "")
			f.Set(func(w *world) { w.Others["n3"].Leader = "n2" })
			wantOrders(t, f, "with a leader", time.Second, want)
			if hears, votes, _ := f.Role(); !hears || votes == old {
				t.Errorf("old leader %t: it hears %t and votes %t", old, hears, votes)
			}
		})
	}
}

func TestFounderKeepsItsPromise(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) { w.NoLog = true })
		try, promise := f.Founding()
		if err := promise("n2", "n1", "n2", "n4"); err != nil {
			t.Fatal(err)
		}
		if promise("n3", "n1", "n3", "n5") == nil || try() == "" {
			t.Error("it has promised itself twice")
		}
		f.Set(func(w *world) { w.Others["n2"].Inc = 2 })
		if why := try(); why != "" {
			t.Errorf("after the asker's restart: %s", why)
		}
		wantOrders(t, f, "founding", 0, "save, found [n1 n2 n3], campaign")
	})
}

func TestFounderThatWasNotToldBecomesAMemberAsTheLeader(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) { w.NoLog = true })
		_, promise := f.Founding()
		if err := promise("n2", "n1", "n2", "n3"); err != nil {
			t.Fatal(err)
		}
		f.RunAdmission()
		wantOrders(t, f, "without a log", time.Second, "")
		f.Set(func(w *world) {
			w.NoLog, w.Leader, w.Others["n2"].Leader, w.Others["n3"].Leader = false, "n1", "n1", "n1"
		})
		wantOrders(t, f, "elected", time.Second, "save")
		if _, _, confirmed := f.Role(); !confirmed {
			t.Error("it leads, and is not confirmed")
		}
	})
}

func TestOnlyAConfirmedNodeLeaves(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) { w.NoLog = true })
		if err := f.Leave(); fsm.KindOf(err) != fsm.Unavailable {
			t.Errorf("leaving ends with %v", err)
		}
	})
}

func TestHealingEndsNoWaitTooEarly(t *testing.T) {
	waitIndex, haltAndHeal := cluster.EmptyReplica()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	var over atomic.Bool
	defer over.Store(true)
	wg.Go(func() {
		for !over.Load() {
			haltAndHeal()
		}
	})
	// The answers alternate only while both goroutines run at the same time.
	for tries, turns, last := 0, 0, fsm.Kind(""); tries < 100_000 && turns < 1000; tries++ {
		s, err := waitIndex(ended, 1)
		if err == nil {
			t.Fatalf("a wait for index 1 ends at index %d", s.Index())
		}
		if kind := fsm.KindOf(err); kind != last {
			turns, last = turns+1, kind
		}
	}
}

func TestOnlyAMajorityMakesANodeHeal(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) { w.Others["n2"].Differs = true })
		halted := f.RunHealer()
		wantOrders(t, f, "one other differs", time.Minute, "")
		f.Set(func(w *world) { w.Others["n3"].Differs = true })
		wantOrders(t, f, "both differ", time.Minute, "resign, fetch while halted is true, shorten to 1")
		if err := halted(); err != nil {
			t.Error(err)
		}
	})
}

func TestWriteFollowsTheLeaderUnderOneID(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		answers := make(chan error, 2)
		answers <- errSilent
		answers <- nil
		f.Set(func(w *world) {
			w.Leader, w.Commit = "", func(ctx context.Context, leader string, _ fsm.BatchID) error {
				if leader == "n2" { // is frozen
					<-ctx.Done()
					return ctx.Err()
				}
				return <-answers
			}
		})
		writes, _ := f.RunWrites()
		go func() {
			_, err := writes.Propose(t.Context(), put("t"))
			f.Order("answer %v", err)
		}()
		wantOrders(t, f, "no leader", time.Second, "")
		f.Set(func(w *world) { w.Leader = "n2" })
		f.Set(func(w *world) { w.Leader = "n3" })
		wantOrders(t, f, "two leaders", time.Second, "batch 1 to n2, batch 1 to n3, batch 1 to n3, reach 11, answer <nil>")
	})
}

func TestGivingUpSaysWhatIsKnown(t *testing.T) {
	for _, c := range []struct {
		leader     string
		answer     error
		late, stop fsm.Kind
	}{
		{"", nil, fsm.NoLeader, fsm.Unavailable},
		{"n2", peer.ErrNotLeader, fsm.Unavailable, fsm.Unavailable},
		{"n2", peer.ErrNotSent, fsm.Unavailable, fsm.Unavailable},
		{"n2", errSilent, fsm.UnknownOutcome, fsm.UnknownOutcome},
	} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			f.Set(func(w *world) {
				w.Leader, w.Commit = c.leader, func(context.Context, string, fsm.BatchID) error { return c.answer }
			})
			writes, stop := f.RunWrites()
			_, late := writes.Propose(t.Context(), put("t"))
			time.AfterFunc(time.Second, stop)
			_, stopped := writes.Propose(t.Context(), put("t"))
			if fsm.KindOf(late) != c.late || fsm.KindOf(stopped) != c.stop {
				t.Errorf("leader %q answers %v: a timeout says %v, a stop %v", c.leader, c.answer, late, stopped)
			}
		})
	}
}
