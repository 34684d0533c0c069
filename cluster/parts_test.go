package cluster_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/tier"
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
		heard, voted, was := from.Rights()
		_, seeks := steps[cluster.Admitted]
		if _, has := steps[cluster.Distrusted]; heard && !has {
			t.Errorf("role %d goes on with an old copy of its log", from)
		}
		leadsOn := false
		for event, to := range steps {
			hears, votes, is := to.Rights()
			final := event == cluster.LogDamaged || event == cluster.Distrusted
			leadsOn = leadsOn || !final
			mayVote := voted || event == cluster.LogComplete || event == cluster.Admitted || event == cluster.Promises && !heard
			if votes && !(hears && mayVote) || is && !was && (event != cluster.Confirms || !voted || seeks) || final && (hears || cluster.RoleSteps[to] != nil) {
				t.Errorf("event %d leads from role %d to %d", event, from, to)
			}
		}
		if !leadsOn {
			t.Errorf("role %d is a dead end", from)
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

func TestWhoDoesNotCampaignAfterACrash(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) { w.NonVoter, w.Others["n2"].Inc = true, 2 })
		f.RunFailover()
		f.BreakStream()
		wantOrders(t, f, "a non-voter", time.Second, "")
		f.Set(func(w *world) {
			w.NonVoter, w.Others["n3"].Asked = false, func() { f.Change(func(w *world) { w.Term++ }) }
		})
		f.BreakStream()
		wantOrders(t, f, "another one has begun", time.Second, "")
	})
}

func TestStuckLeaderTellsTheBestFollower(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.RunFailover()
		f.Set(func(w *world) { w.Stuck, w.Others["n3"].Last = time.Second, 11 })
		wantOrders(t, f, "a follower", time.Second, "")
		f.Set(leads)
		wantOrders(t, f, "the leader", time.Second, "stall true, tell n3")
		f.Set(func(w *world) { w.Others["n2"].Leader, *w.Others["n3"] = "n2", cluster.Other{Leader: "n3", Term: 6} })
		wantOrders(t, f, "a newer term", time.Second, "successor n3")
		f.Set(func(w *world) { w.Stuck = 0 })
		wantOrders(t, f, "the disk is back", time.Second, "stall false")
	})
}

func TestStuckLeaderTellsTheNextFollowerOnlyAfterAPromptRefusal(t *testing.T) {
	for name, tt := range map[string]struct {
		takes    time.Duration
		recovers bool
		want     string
	}{
		"a refusal":           {want: "stall true, tell n3, tell n2"},
		"a timeout":           {takes: cluster.LAN().PeerTimeout, want: "stall true, tell n3"},
		"the disk comes back": {recovers: true, want: "stall true, tell n3, stall false"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
				fail := func() error {
					<-time.After(tt.takes)
					if tt.recovers {
						f.Change(func(w *world) { w.Stuck = 0 })
					}
					return errors.New("it has failed")
				}

				f.RunFailover()
				f.Set(func(w *world) { w.Stuck, w.Others["n3"].Last, w.Transfer = time.Second, 11, fail })
				f.Set(leads)
				wantOrders(t, f, name, 3*time.Second, tt.want)
			})
		})
	}
}

// The watchdog of a healthy disk sleeps long, but not beyond the moment at which a write could pass the limit.
func TestAWriteThatNearsTheLimitIsWatchedClosely(t *testing.T) {
	for phase := time.Duration(0); phase < 400*time.Millisecond; phase += 50 * time.Millisecond {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			f.Set(func(w *world) { w.Leader, w.Stuck, w.Others["n3"].Last = "n1", 340*time.Millisecond, 11 })
			f.RunFailover()
			wantOrders(t, f, "below the limit", time.Second+phase, "")

			f.Set(func(w *world) { w.Stuck = 360 * time.Millisecond })
			wantOrders(t, f, "beyond it", 50*time.Millisecond, "stall true, tell n3")
		})
	}
}

func TestJobsOfTwoTermsNeverOverlap(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.SetLevel(fsm.NewestLevel)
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
		f.Set(leads)
		wantOrders(t, f, "elected again", time.Minute, "begin 6")
		f.Set(func(w *world) { w.Leader, w.Term = "", 7 })
		wantOrders(t, f, "it knows of a newer term", time.Minute, "end 6")
	})
}

func TestStrongReadNeedsAQuorumInItsTerm(t *testing.T) {
	const sound = "a quorum agrees"
	for what, change := range map[string]func(*cluster.Fake, *world){
		sound:                      func(*cluster.Fake, *world) {},
		"a newer term":             func(_ *cluster.Fake, w *world) { w.Others["n3"].Term = 6 },
		"an older term":            func(_ *cluster.Fake, w *world) { w.Others["n3"].Term = 4 },
		"no answer":                func(_ *cluster.Fake, w *world) { w.Others["n3"].Err = errSilent },
		"the leader has no vote":   func(_ *cluster.Fake, w *world) { w.NonVoter = true },
		"deposed before the round": func(f *cluster.Fake, _ *world) { f.Depose() },
		"deposed during the round": func(f *cluster.Fake, w *world) { w.Others["n3"].Asked = f.Depose },
	} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			reads := f.Reads()
			f.Set(func(w *world) { w.Leader, w.Others["n2"].Err = "n1", errSilent; change(f, w) })
			_, err := reads.StrongState(t.Context())
			_, _, confirmed := f.Role()
			if want := what == sound; confirmed != want || (err == nil) != want || (f.Orders(0) == "reach 10") != want {
				t.Errorf("%s: confirmed is %t, and the read ends with %v", what, confirmed, err)
			}
		})
	}
}

// No other node answers the leader here, so only the asker's own term can make a quorum.
func TestAskerCountsForTheQuorumOfItsRead(t *testing.T) {
	const sound = "a voter at the leader's term"
	for what, c := range map[string]struct {
		name      string
		inc, term uint64
		change    func(*cluster.Fake, *world)
	}{
		sound:                    {"n2", 1, 5, nil},
		"a newer term":           {"n2", 1, 6, nil},
		"an older term":          {"n2", 1, 4, nil},
		"no term":                {"n2", 1, 0, nil},
		"a replaced process":     {"n2", 0, 5, nil},
		"no voter":               {"n4", 1, 5, nil},
		"the leader itself":      {"n1", 1, 5, nil},
		"four voters":            {"n2", 1, 5, func(_ *cluster.Fake, w *world) { w.Voter4 = true }},
		"the leader has no vote": {"n2", 1, 5, func(_ *cluster.Fake, w *world) { w.NonVoter = true }},
		"deposed":                {"n2", 1, 0, func(f *cluster.Fake, _ *world) { f.Depose() }},
	} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			f.Reads()
			f.Set(func(w *world) {
				w.Leader, w.Others["n2"].Err, w.Others["n3"].Err, w.Others["n4"] = "n1", errSilent, errSilent, &cluster.Other{Err: errSilent}
				if c.change != nil {
					c.change(f, w)
				}
			})
			if err := f.AskReadIndex(c.name, c.inc, c.term); (err == nil) != (what == sound) {
				t.Errorf("%s: the answer is %v", what, err)
			}
		})
	}
}

func TestNewLeaderAnswersReadsWithItsFirstEntry(t *testing.T) {
	const after = 70 * time.Millisecond
	for what, c := range map[string]struct {
		event    func(*cluster.Fake)
		isServed bool
		took     time.Duration
	}{
		"the entry is applied": {(*cluster.Fake).Settle, true, after},
		"another node leads":   {func(f *cluster.Fake) { f.Set(func(w *world) { w.Leader = "n3" }) }, false, after},
		"the entry is stuck":   {func(*cluster.Fake) {}, false, cluster.LAN().Heartbeat},
	} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			f.Reads()
			f.Set(func(w *world) { w.Leader = "n1" })
			f.Depose()

			began := time.Now()
			time.AfterFunc(after, func() { c.event(f) })
			err := f.AskReadIndex("n2", 1, 5)
			if took := time.Since(began); (err == nil) != c.isServed || took != c.took {
				t.Errorf("%s: the answer is %v after %v, want it after %v", what, err, took, c.took)
			}
		})
	}
}

func TestAskerTellsOnlyATermThatItIsSureOf(t *testing.T) {
	for noLog, want := range map[bool]string{false: "[6]", true: "[]"} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			reads := f.Reads()
			f.Set(func(w *world) { w.Term, w.NoLog = 6, noLog })
			_, _ = reads.StrongState(t.Context())
			wantOrders(t, f, "a strong read", 0, "read index at term "+want+", reach 10")
		})
	}
}

func TestVoteIsTakenOnlyWithAQuorumOfTheOthers(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) { w.Leader, *w.Others["n2"] = "n1", cluster.Other{Outside: true} })
		remove, admit := f.Members()
		if a, b := remove("n3"), admit("n3", 1); fsm.KindOf(a) != fsm.Conflict || fsm.KindOf(b) != fsm.NoLeader {
			t.Errorf("while n2 is outside, removing n3 ends with %v, and admitting it with %v", a, b)
		}
		if admit("n2", 2) == nil {
			t.Error("it admits a process that it does not know")
		}
		if err := errors.Join(admit("n2", 1), remove("n2")); err != nil {
			t.Error(err)
		}
		if f.Depose(); admit("n3", 1) == nil {
			t.Error("it admits a node after its term")
		}
		wantOrders(t, f, "n2", 0, "DemoteVoter n2, propose fsm.BeginRemoval, RemoveServer n2, propose fsm.RemoveNode, renew")
	})
}

func TestNodeWithoutALogVotesOnlyAfterItsAdmission(t *testing.T) {
	for _, c := range []struct {
		damaged, votes bool
		fails, orders  string
	}{
		{orders: "vote for n2 in 5 while voting is false, save", votes: true},
		{fails: "vote"},
		{fails: "save"},
		{damaged: true, orders: "save"},
	} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			f.Set(func(w *world) { w.NoLog, w.Damaged, w.Fails = true, c.damaged, c.fails })
			f.RunAdmission()
			wantOrders(t, f, "without a leader", time.Second, "")
			f.Set(func(w *world) { w.Others["n3"].Leader = "n2" })
			orders := f.Orders(time.Second)
			hears, votes, _ := f.Role()
			abstains, setAside := f.Identity()
			if (c.fails == "" && orders != c.orders) || hears != c.votes || votes != c.votes || abstains || setAside != c.damaged {
				t.Errorf("%+v: after %q it hears %t and votes %t; the next start abstains %t, sets aside %t", c, orders, hears, votes, abstains, setAside)
			}
		})
	}
}

func TestFounderKeepsItsPromise(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) { w.NoLog = true })
		try, promise, begin := f.Founding()
		if promise("n2", "n1", "n2") == nil || promise("n2", "n2", "n3", "n4") == nil {
			t.Error("it has promised itself to too few founders, or to some without it")
		}
		must(t, promise("n2", "n1", "n2", "n4"))
		if promise("n3", "n1", "n3", "n5") == nil || begin("n3", "n1", "n3", "n5") == nil || try() == "" {
			t.Error("it has promised itself twice")
		}
		f.Set(func(w *world) { w.Others["n2"].Inc, w.Others["n3"].Err = 2, errSilent })
		why := try()
		if hears, _, _ := f.Role(); why == "" || hears {
			t.Errorf("while a founder is silent, it waits because of %q, and hears Raft: %t", why, hears)
		}
		if f.Set(func(w *world) { w.Founded, w.Others["n3"].Err = true, nil }); try() == "" {
			t.Error("it founds a second cluster")
		}
		f.Set(func(w *world) { w.Founded = false })
		if why := try(); why != "" {
			t.Errorf("after the asker's restart: %s", why)
		}
		wantOrders(t, f, "founding", 0, "save, found [n1 n2 n3], campaign")
		if f.Set(func(w *world) { w.NoLog = false }); promise("n2", "n1", "n2", "n3") == nil {
			t.Error("it promises itself though it has a log")
		}
	})
}

func TestOnlyOneAskerGetsAPromiseThatIsFree(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) { w.NoLog, w.Others["n2"].Inc = true, 2 }) // n2 restarts after it has asked
		_, promise, _ := f.Founding()
		err := promise("n2", "n1", "n2", "n3")
		f.Set(func(w *world) {
			w.Others["n2"].Asked = func() {
				f.Change(func(w *world) { w.Others["n2"].Asked = nil })
				err = errors.Join(err, promise("n4", "n1", "n4", "n5"))
			}
		})
		if slower := promise("n3", "n1", "n3", "n6"); err != nil || slower == nil {
			t.Errorf("the faster asker is told %v, the slower one %v", err, slower)
		}
	})
}

func TestFounderThatWasNotToldBecomesAMemberAsTheLeader(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) { w.NoLog = true })
		_, promise, _ := f.Founding()
		must(t, promise("n2", "n1", "n2", "n3"))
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
	tier.Require(t, tier.CI)
	t.Parallel()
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
		writes, _, _ := f.RunWrites()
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
		leader       string
		first, later error
		late, stop   fsm.Kind
	}{
		{"", nil, nil, fsm.NoLeader, fsm.Unavailable},
		{"n2", peer.ErrNotLeader, peer.ErrNotSent, fsm.Unavailable, fsm.Unavailable},
		{"n2", peer.ErrNotSent, errSilent, fsm.UnknownOutcome, fsm.UnknownOutcome},
		{"n2", errSilent, peer.ErrNotLeader, fsm.UnknownOutcome, fsm.UnknownOutcome},
	} {
		cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
			var newest atomic.Uint64
			f.Set(func(w *world) {
				w.Leader, w.Commit = c.leader, func(_ context.Context, _ string, id fsm.BatchID) error {
					if newest.Swap(id.Seq) != id.Seq {
						return c.first
					}
					return c.later
				}
			})
			writes, _, stop := f.RunWrites()
			_, late := writes.Propose(t.Context(), put("t"))
			time.AfterFunc(time.Second, stop)
			_, stopped := writes.Propose(t.Context(), put("t"))
			if fsm.KindOf(late) != c.late || fsm.KindOf(stopped) != c.stop {
				t.Errorf("%+v: a timeout says %v, a stop %v", c, late, stopped)
			}
		})
	}
}

func TestLeadersReplyAnswersWhenThisNodeCannot(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) {
			w.Reply.Errs, w.Commit = map[int]*fsm.Error{0: {Kind: fsm.Conflict}}, func(context.Context, string, fsm.BatchID) error { return nil }
		})
		writes, _, _ := f.RunWrites()
		_, failed := writes.Propose(t.Context(), put("t"))
		f.Set(func(w *world) { w.Reply.Duplicate = true })
		f.Stall()
		if _, again := writes.Propose(t.Context(), put("t")); fsm.KindOf(failed) != fsm.Conflict || fsm.KindOf(again) != fsm.UnknownOutcome {
			t.Errorf("a command that failed ends with %v, a repetition with %v", failed, again)
		}
		wantOrders(t, f, "a stalled node does not wait for its disk", 0, "batch 1 to n2, reach 11, batch 2 to n2")
	})
}

func TestOwnApplyAnswersAndFreesTheCarrier(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		writes, applied, _ := f.RunWrites()
		f.Set(func(w *world) {
			w.Commit = func(ctx context.Context, _ string, id fsm.BatchID) error {
				for k, o := range []fsm.Outcome{{Duplicate: true}, {Skipped: true}, {}} {
					o.Batch, o.Results, o.Errs = id, []fsm.Result{{Index: uint64(k)}}, []error{nil}
					applied(o)
				}
				<-ctx.Done() // the reply never comes
				return ctx.Err()
			}
		})
		for range 3 {
			if res, err := writes.Propose(t.Context(), put("t")); err != nil || res.Index != 2 {
				t.Fatalf("the answer is %+v, %v", res, err)
			}
		}
	})
}

func TestCarrierWakesWhenTheQueueIsDue(t *testing.T) {
	cluster.WithFake(t, func(t *testing.T, f *cluster.Fake) {
		f.Set(func(w *world) {
			w.Leader, w.Commit = "", func(context.Context, string, fsm.BatchID) error { <-time.After(8 * time.Millisecond); return nil }
		})
		writes, _, _ := f.RunWrites()
		burst := func(n int) time.Duration {
			var wg sync.WaitGroup
			start := time.Now()
			for range n {
				wg.Go(func() { _, _ = writes.Propose(t.Context(), put("t")) }) // the time tells
				synctest.Wait()
			}
			f.Set(func(w *world) { w.Leader = "n2" })
			wg.Wait()
			return time.Since(start)
		}
		// After a batch, the queue waits as long as that took for its callers.
		if first, again, one := burst(8), burst(8), burst(1); again != first || one != 2*first {
			t.Errorf("eight writes take %v, eight after them %v, and then one %v", first, again, one)
		}
	})
}
