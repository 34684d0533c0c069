package proxy_test

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/routing/proxy"
	"github.com/pacelinehq/paceline/scaling/canary"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

func TestARunThatOnlyReadsNeitherProvesNorFailsAVersion(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{}, replies(http.StatusOK, fmt.Sprint(durablekeys.StatusReads)))
	for key := range 16 {
		for _, kind := range []string{"", durablekeys.KindMessage, durablekeys.KindQuestion} {
			if _, err := f.run(t.Context(), kind, fmt.Sprint(key/2), ""); err != nil {
				t.Fatal(err)
			}
		}
	}

	if clients, work := f.trialFinding(), f.alarmFinding(); clients.HasServed || work.HasServed || clients.Failing+work.Failing != "" {
		t.Errorf("of the clients: %+v; of the messages: %+v", clients, work)
	}
	f.p.Counts(func(_, instance string, count proxy.Count) {
		if count.Requests > 0 {
			t.Errorf("%q has %d requests, which would lower its error rate", instance, count.Requests)
		}
	})
}

func TestAQuestionCountsAsARequestOfTheAskedGroup(t *testing.T) {
	for reply, hasFailed := range map[string]bool{"200 ": false, "401 ": false, "500 ": true} {
		f := newTurnFleet(t, fsm.Service{}, replies(http.StatusOK, reply))
		for key := range 16 {
			_, _ = f.run(t.Context(), durablekeys.KindQuestion, fmt.Sprint(key/2), "")
		}

		if got := f.trialFinding(); (got.Failing == "n") != hasFailed || got.HasServed == hasFailed {
			t.Errorf("%s: the trial has found %+v", reply, got)
		}
		f.p.Counts(func(_, instance string, count proxy.Count) {
			if instance == "" && (count.Requests != 16 || (count.Errors == 16) != hasFailed) {
				t.Errorf("%s: the group has %+v", reply, count)
			}
		})
		if got := f.p.Arrivals("web"); got != 16 {
			t.Errorf("%s: %d requests have arrived, and the autoscaler would miss the others", reply, got)
		}
	}
}

func TestAQuestionIsInTheAccessLog(t *testing.T) {
	f, log := newLoggedFleet(t, replies(http.StatusOK, "200 "))
	f.giveTo("n")
	accept := func([]byte) (int, error) { return http.StatusOK, nil }
	if err := f.p.SendTurn(t.Context(), &durablekeys.Run{Group: "web", Key: "a", Kind: durablekeys.KindQuestion, ID: "q", Trace: traceparent, Accept: accept}); err != nil {
		t.Fatal(err)
	}
	log.wantIDs(t, traceID, "q")
}

func TestAQuestionPassesPublicLimitsPasswordsAndMaintenance(t *testing.T) {
	f := newTurnFleet(t, fsm.Service{}, replies(http.StatusOK, "200 "))
	old, _ := f.State().Groups.Get("web")
	g, service := *old, *old.Service
	g.Service, service.BasicAuthSecret = &service, "users"
	service.Limits.RequestsPerSecond, service.Limits.RequestsPerSecondPerClient = 1, 1
	f.Must(fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize), Vault: []byte{1}, DataKey: "k"})
	f.Must(fsm.PutSecret{Secret: "users", Key: "k", Sealed: []byte(logins)}, fsm.PutGroup{Group: g})

	for _, change := range [][]fsm.Command{nil, {fsm.StartMaintenance{Group: "web"}}} {
		for _, c := range change {
			f.Must(c)
		}
		f.sync()
		if got := f.ask(getOf("/lots/a")); got.StatusCode < http.StatusBadRequest {
			t.Fatalf("a client has got %d", got.StatusCode)
		}
		for range 20 {
			if _, err := f.run(t.Context(), durablekeys.KindQuestion, "a", ""); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestAQuestionWakesItsGroup(t *testing.T) {
	c := newCluster(t)
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	c.Template()
	c.Must(durableWeb(unhurried(fsm.Service{})))
	f := newFleetOf(t, c, withWake(time.Hour, func(context.Context, fsm.Command) error { return nil }))

	ctx, cancel := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	asking.Go(func() {
		_ = f.p.SendTurn(ctx, &durablekeys.Run{Group: "web", Key: "a", Kind: durablekeys.KindQuestion})
	})
	eventually(t, "the group is woken", func() bool { return f.desired("web") == 1 })
	cancel()
	asking.Wait()
}

func TestALaterRunReachesOnlyTheVersionOfTheFirst(t *testing.T) {
	var received atomic.Int64
	f := newTurnFleet(t, fsm.Service{}, func(http.ResponseWriter, *http.Request) { received.Add(1) })
	send := func(earlier fsm.Release) (fsm.Release, error) {
		run := &durablekeys.Run{Group: "web", Key: "a", Earlier: earlier, Accept: func([]byte) (int, error) { return http.StatusOK, nil }}
		err := f.p.SendTurn(t.Context(), run)
		return run.Release, err
	}

	release, err := send(fsm.Release{})
	if owner, _ := f.State().Instances.Get("n"); err != nil || release != owner.Release() {
		t.Fatalf("the first run has reached %v: %v", release, err)
	}
	release.Rollout++ // as after a restart
	if _, err := send(release); err != nil {
		t.Fatal(err)
	}

	release.Version--
	for range 8 {
		if _, err := send(release); fsm.KindOf(err) != durablekeys.OtherVersion {
			t.Fatal(err)
		}
	}
	if got := f.trialFinding(); received.Load() != 2 || got.Failing != "" {
		t.Errorf("the owner has got %d runs, and its trial has found %+v", received.Load(), got)
	}
}

func (f *turnFleet) questionFinding() shardtrial.Finding {
	sent, err := json.Marshal(f.p.Readings()["web"])
	must(f.t, err)
	var got canary.Reading
	must(f.t, json.Unmarshal(sent, &got))
	return got.Questions.Assess(time.Now(), 1)
}

// newRolloutOfHandles has the owner n on trial, between two versions with turns.
func newRolloutOfHandles(t *testing.T, old, next []string, program http.HandlerFunc) *turnFleet {
	f := newPlainFleet(t, fsm.Service{}, describesRequest)
	first, _ := f.State().Groups.Get("web")
	g := *first
	g.Version++
	f.Must(fsm.PutTemplate{Template: fsm.Template{Name: g.Template, Driver: "process", Command: "/old", Turns: true, Handles: old}}, fsm.PutGroup{Group: g})
	f.Run("web", "old", "n1", f.server(describesRequest), fsm.Healthy)
	f.Must(fsm.StopInstances{Instances: []string{"i1"}, Cause: "a test"})
	f.Report("i1", fsm.Stopped, "")
	f.Must(fsm.AdvanceRollout{Group: "web", Revision: fsm.AnyRevision, Term: fsmtest.Term, State: fsm.RolloutSucceeded})

	f.addTurns(program, next...)
	f.giveTo("n")
	return f
}

func TestAVersionIsUnprovenWhileItsFirstQuestionHangs(t *testing.T) {
	questions, arrived, answer := []string{fsm.HandlesQuestions}, make(chan struct{}), make(chan struct{})
	f := newRolloutOfHandles(t, questions, questions, func(w http.ResponseWriter, _ *http.Request) {
		close(arrived)
		<-answer
		_, _ = io.WriteString(w, "200 ")
	})

	var asking sync.WaitGroup
	asking.Go(func() { _, _ = f.run(t.Context(), durablekeys.KindQuestion, "a", "") })
	<-arrived
	during := f.questionFinding()
	close(answer)
	asking.Wait()

	if after := f.questionFinding(); !during.IsUnproven || after.IsUnproven {
		t.Errorf("while it hangs: %+v; after its answer: %+v", during, after)
	}
}

func TestQuestionsAreJudgedApartFromTheClients(t *testing.T) {
	questions := []string{fsm.HandlesQuestions}
	for name, c := range map[string]struct {
		old, next []string
		reply     string
		fails     bool
	}{
		"it answers":             {questions, questions, "401", false},
		"it fails them":          {questions, questions, "500", true},
		"its replies are broken": {questions, questions, "no reply", true},
		"it lacks the handle":    {questions, nil, "200", true},
		"the old one did so too": {nil, nil, "200", false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newRolloutOfHandles(t, c.old, c.next, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
			for key := range 16 {
				run := &durablekeys.Run{Group: "web", Key: fmt.Sprint(key / 2), Kind: durablekeys.KindQuestion, Needs: fsm.HandlesQuestions, JSON: []byte(c.reply)}
				run.Accept = func(reply []byte) (int, error) {
					status, err := strconv.Atoi(string(reply))
					return cmp.Or(status, http.StatusBadGateway), err
				}
				_ = f.p.SendTurn(t.Context(), run)
				if _, err := f.run(t.Context(), "", run.Key, "200 "); err != nil {
					t.Fatal(err)
				}
			}

			if clients, got := f.trialFinding(), f.questionFinding(); clients.Failing != "" || (got.Failing == "n") != c.fails {
				t.Errorf("of the clients: %+v; of the questions: %+v", clients, got)
			}
		})
	}
}
