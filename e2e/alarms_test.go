//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func TestAlarmsPassTheGuardsOfDjango(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := startAlarmFleet(t, 1, "django")
	setExpiringCertificate(t, f.nodes[0], "shop-tls", "shop.test")
	f.serve("guarded.py", "--bake 0 --shard-key path:2 --host shop.test --https-secret shop-tls --https-wait 0 --alarm-path /alarm/")

	f.await(settleDeadline, "a request by HTTPS", func() error {
		if status, err := f.send("GET", "https://"+f.https(f.nodes[0])+"/k/a"); status != http.StatusOK {
			return fmt.Errorf("status %d: %w", status, err)
		}
		return nil
	})
	f.awaitHandled("a")
}

func TestAlarmsOfAGRPCServerWaitForTheirMethod(t *testing.T) {
	t.Parallel()
	inCI(t)
	f := startAlarmFleet(t, 1, "grpc")
	f.serve("calls.py", "--bake 0 --shard-key header:key --instance-protocol h2c")

	outputOf(t, python, "-B", "testdata/alarms/calls.py", f.nodes[0].traffic())
	f.awaitFailure("a", "gRPC status ")
	f.cli("group", "update", "app", "--alarm-grpc-method", "shop.Cart/Alarm")
	f.awaitHandled("a")
}

// Each alarm calls another key of the same instance, and so needs two of its workers.
func TestAlarmsLeaveEightWorkersRoomForTheirCalls(t *testing.T) {
	full(t)
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			f := startAlarmFleet(t, nodes, "gunicorn")
			f.serve("tasks.py", "--bake 0 --shard-key path:2 --env WORKERS=8")
			f.ringAtOnce(func() { f.setAlarms("pays", 200, 0) })

			f.await(4*settleDeadline, "200 payments", func() error {
				if paid := len(strings.Fields(f.cli("durable", "list", "app", "--prefix", "paid-", "--all", "-o", "name"))); paid != 200 {
					return fmt.Errorf("%d have arrived", paid)
				}
				return nil
			})
			if out := f.cli("durable", "list", "app", "--all"); strings.Contains(out, "failed") {
				t.Errorf("an alarm has failed:\n%s", out)
			}
		})
	}
}

func TestAlarmsThatAreLateNameTheirSetting(t *testing.T) {
	full(t)
	f := startAlarmFleet(t, 3)
	f.serve("tasks.py", "--bake 0 --shard-key path:2 --max 3 --scale-on requests=100000")
	f.ringAtOnce(func() { f.setAlarms("sleeps20", 300, 0) })

	f.awaitFinding("alarms_late", "app", "--alarm-concurrency")
	f.await(12*settleDeadline, "the group grows", func() error {
		if len(f.instances("app")) < 2 {
			return fmt.Errorf("it has one instance: %s", f.cli("group", "why", "app"))
		}
		return nil
	})
	t.Log(f.cli("group", "why", "app"))
}

// The slow handlers outlast the test, so the other alarms have not waited for them.
func TestAlarmsRingBesideSlowOnesThatFit(t *testing.T) {
	full(t)
	f := startAlarmFleet(t, 3)
	f.serve("tasks.py", "--bake 0 --shard-key path:2 --alarm-concurrency 400 --alarm-timeout 1h --stop-grace 1s")
	f.ringAtOnce(func() { f.setAlarms("sleeps3000", 300, 0) })
	for n := 0; n < 300; n += 20 {
		f.await(settleDeadline, "a slow handler begins", func() error {
			if f.counted(fmt.Sprint("sleeps3000-", n), "begun") != 1 {
				return fmt.Errorf("key %d has not", n)
			}
			return nil
		})
	}

	var slowest time.Duration
	for n := range 20 {
		began := time.Now()
		f.setAlarms(fmt.Sprint("quick", n), 1, 0)
		f.awaitHandled(fmt.Sprint("quick", n, "-0"))
		slowest = max(slowest, time.Since(began))
	}
	t.Logf("the slowest of 20 other alarms was handled %s after it was set", slowest.Round(time.Millisecond))
}

func TestAlarmsHaveATimeoutOfTheirOwn(t *testing.T) {
	full(t)
	f := startAlarmFleet(t, 1)
	f.serve("tasks.py", "--bake 0 --shard-key path:2 --alarm-timeout 3m")
	f.setAlarms("sleeps120", 1, 0)
	f.awaitHandled("sleeps120-0")
	if begun := f.counted("sleeps120-0", "begun"); begun != 1 {
		t.Errorf("the handler has begun %d times", begun)
	}

	f.cli("group", "update", "app", "--alarm-timeout", "200ms")
	f.setAlarms("sleeps5", 1, 0)
	f.awaitFailure("sleeps5-0", "no response within --alarm-timeout")
	f.awaitFinding("alarms_failing", "app", "--alarm-timeout")
}

// A thousand keys have an alarm every 5 s, and the alarm of one more always fails. SEEDS=10 makes 10 and 20 deploys.
func TestAlarmsAndClientsAreJudgedSeparately(t *testing.T) {
	full(t)
	f := startAlarmFleet(t, 1)
	f.serve("tasks.py", "--shard-key path:2")
	f.ringAtOnce(func() {
		f.setAlarms("repeats", 1000, 0)
		f.setAlarms("broken", 1, 0)
	})

	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	clients.Go(func() {
		for n := 0; async.Sleep(ctx, 100*time.Millisecond); n++ {
			_, _ = f.send("POST", fmt.Sprintf("http://%s/k/client-%d", f.nodes[0].traffic(), n%200)) // some versions fail them
		}
	})

	for round := range tier.Seeds(1, 1, 2) {
		f.deployVersion(fmt.Sprint(round, "a"), "alarms", fsm.RolloutRolledBack)
		f.deployVersion(fmt.Sprint(round, "b"), "", fsm.RolloutSucceeded)
		f.deployVersion(fmt.Sprint(round, "c"), "clients", fsm.RolloutRolledBack)
		f.deployVersion(fmt.Sprint(round, "d"), "", fsm.RolloutSucceeded)
	}
}

// deployVersion rolls out a version that fails one kind of request, or none, and checks how that ends.
func (f *alarmFleet) deployVersion(name, fails string, want fsm.RolloutState) {
	f.t.Helper()
	f.cli("deploy", "app", "--detach", "--env", "VERSION="+name, "--env", "FAILS="+fails)

	var last fsm.Rollout
	f.await(10*time.Minute, "the end of the rollout", func() error {
		rollouts, err := f.any().Rollouts(f.t.Context(), "app", client.WithConsistency(client.Strong))
		if err != nil {
			return err
		}
		if last = slices.MaxFunc(rollouts.Items, func(a, b fsm.Rollout) int { return a.ID - b.ID }); !last.State.Terminal() {
			return fmt.Errorf("it is %+v", last.RolloutProgress)
		}
		return nil
	})

	f.t.Logf("%s fails %q: %s after %s: %s", name, fails, last.State, last.EndedAt.Sub(last.StartedAt).Round(time.Second), last.Outcome)
	if last.State != want || strings.Contains(last.Outcome, "alarms") != (fails == "alarms") {
		f.t.Fatalf("the rollout is not %s", want)
	}
}
