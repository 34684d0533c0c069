//go:build linux

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// eventsAtOnce is how many clusters two cores carry without false alarms.
const eventsAtOnce = 5

// TestEvents takes a small cluster through each of 44 events of ordinary operation. In all of them, status must name
// the right cause within a minute, name no wrong one, and be quiet two minutes after the repair. No acknowledged write
// may be lost. Each event's comment says what else must hold.
func TestEvents(t *testing.T) {
	full(t)
	events := []namedEvent{ // the longest first
		{"18 zone lost", zoneIsLost},
		{"03 database down", databaseIsDown},
		{"17 two of three lost", twoOfThreeAreLost},
		{"01 flapping links", linksFlap},
		{"10 reboot loop", nodeRebootsInALoop},
		{"04 metric stops", metricStops},
		{"19 instance hangs", instanceHangs},
		{"25 Prometheus fails", prometheusFails},
		{"28 policies fight", policiesFight},
		{"29 suspension forgotten", suspensionIsForgotten},
		{"30 at the maximum", groupStaysAtItsMaximum},
		{"31 steps at the maximum", stepPolicyStaysAtTheMaximum},
		{"32 cost limit", costLimitIsReached},
		{"43 shadow mode forgotten", shadowModeIsForgotten},
		{"44 commands end sessions", commandsEndSessions},
		{"33 metric misspelt", metricIsMisspelt},
		{"22 port taken", portIsTaken},
		{"26 all crash", allInstancesCrash},
		{"02 slow disk", leadersDiskIsSlow},
		{"05 metric is zero", metricIsZero},
		{"06 outliers", metricHasOutliers},
		{"08 leader killed", leaderIsKilledInADeploy},
		{"12 no name resolution", namesDoNotResolve},
		{"14 descriptor leak", instanceLeaksDescriptors},
		{"20 full disk", diskFills},
		{"11 wrong clock", clockIsWrong},
		{"13 wrong secret", secretIsWrong},
		{"07 deploy in a scale-out", deployMeetsScaleOut},
		{"16 running node removed", runningNodeIsRemoved},
		{"09 two deploys", twoOperatorsDeploy},
		{"15 forks", instanceForks},
		{"24 no interpreter", nodeLacksInterpreter},
		{"27 zone mistyped", zoneIsMistyped},
		{"34 deploy ends sessions", deployEndsSessions},
		{"35 wrong address", programListensOnLoopback},
		{"36 ports run out", instancePortsRunOut},
		{"37 drain forgotten", drainedNodeIsForgotten},
		{"38 manual size undone", policyUndoesAManualSize},
		{"39 sticky group shrinks", stickyGroupShrinks},
		{"40 secret deleted", secretIsDeleted},
		{"41 rollback with sessions", badVersionHasSessions},
		{"42 bad version sets a grace", badVersionSetsAGrace},
		{"23 daemon", programDaemonizes},
		{"21 log flood", logIsFlooded},
	}

	runEvents(t, eventsAtOnce, events)
}

// namedEvent is a story with a cluster of its own.
type namedEvent struct {
	name string
	run  func(*testing.T)
}

// runEvents starts events in their order, so many at a time.
func runEvents(t *testing.T, atOnce int, events []namedEvent) {
	slots := make(chan struct{}, atOnce)
	var wg sync.WaitGroup
	for _, e := range events {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			t.Run(e.name, e.run)
		})
	}
	wg.Wait()
}

// Healthy instances are not restarted over and over, and under 2% of the requests through other nodes fail.
func linksFlap(t *testing.T) {
	f, wires := wiredFleet(t, 3)
	s := storyOf(f)
	s.deployShop()
	victim := s.bystander()
	others := s.others(victim)
	s.begin(others[0])
	failAtMost := s.visitors(others...)

	unstable := about(victim.name, "node_flapping")
	s.hasCauses(unstable, absent(victim))
	began := time.Now()
	var naming sync.WaitGroup
	naming.Go(func() { s.names(unstable, others...) })
	for time.Since(began) < 3*time.Minute {
		wires.cut(victim, others[0])
		wires.cut(victim, others[1])
		s.pause(5 * time.Second)
		wires.join(s.nodes...)
		s.pause(5 * time.Second)
	}
	naming.Wait()

	failAtMost(0.02)
	if n := s.launches(began); n > 2 {
		t.Errorf("%d instances were launched", n)
	}
	s.end()
}

// Traffic is unharmed, and writes still succeed.
func leadersDiskIsSlow(t *testing.T) {
	needs(t, "strace")
	s := newStory(t)
	s.deployWeb()
	victim := s.leader()
	others := s.others(victim)
	s.begin(others[0])
	failAtMost := s.visitors(s.nodes...)

	slow := about(victim.name, "disk_slow", "disk_stalled")
	// If the victim stands for election, it applies nothing while it syncs its vote. Status reports that before it has
	// enough probes to call the disk slow. So it does if the keyspace's writes wait for that disk.
	s.hasCauses(slow, about(victim.name, "log_not_applied", "replica_slow"))
	heal := victim.slowSyncs(1500 * time.Millisecond)
	s.names(slow, others...)
	mustPut(t, s.client(others...), "written", "during the fault")
	heal()

	failAtMost(0)
	s.end()
}

// The group scales to neither limit, has no restart storm, and is whole 30 s after the database's return. The test
// allows one thing: waiting requests make the autoscaler try a larger size. The added instances fail, and one trial
// launch follows each minute.
func databaseIsDown(t *testing.T) {
	s := newStory(t)
	s.deployShop("--check-http", "/healthz/database", "--min", "2", "--max", "9", "--scale-on", "requests=4")
	s.visitors(s.nodes...)
	s.pause(20 * time.Second) // the first requests look like a burst
	s.await(4*time.Minute, "the size for the load", s.hasSize(3, 4))
	s.converged("web")
	s.begin(s.nodes[0])

	database := about("db", "crash_loop", "too_few_healthy", "group_degraded", "requests_failing", "requests_waiting")
	s.hasCauses(database)
	began := time.Now()
	s.writeFile("outage", "")
	s.names(database, s.nodes...)
	s.lasts(time.Until(began.Add(5*time.Minute)), s.hasSize(3, 8))
	for _, a := range s.activities(began) {
		if a.Type == fsm.ActivityDrained && !strings.HasPrefix(a.Cause, "scale-in") {
			t.Errorf("a running instance was stopped: %s", a.Cause)
		}
	}
	if n := s.launches(began); n > 15 {
		t.Errorf("%d instances were launched", n)
	}

	must(t, os.Remove(s.path("outage")))
	s.await(2*time.Minute, "the database's return", s.isHealthy("db"))
	s.await(30*time.Second, "full capacity", s.isHealthy("web"))
	s.end()
}

// scaledByJobs is a story whose group has 4 of 2 to 9 instances, because of a metric that is being pushed.
func scaledByJobs(t *testing.T) (s *story, stopPushing func()) {
	s = newStory(t)
	s.deployWeb("--min", "2", "--max", "9", "--scale-on", "jobs=50")
	stopPushing = s.push(160)
	s.await(3*time.Minute, "the size for the load", s.hasSize(4, 4))
	s.converged("web")
	s.begin(s.nodes[0])
	return s, stopPushing
}

// The size is kept.
func metricStops(t *testing.T) {
	s, stopPushing := scaledByJobs(t)
	missing := about("web", "metric_missing")
	s.hasCauses(missing)

	s.pause(15 * time.Second) // a source of one sample has no rhythm, and might push once a minute
	stopPushing()
	s.names(missing, s.nodes...)
	s.lasts(2*time.Minute, s.hasSize(4, 4))

	s.push(160)
	s.end()
}

// The group shrinks gradually and not below its minimum, and no request fails. Status has no cause to name: an empty queue
// looks the same. "group why" says that the source may be broken.
func metricIsZero(t *testing.T) {
	s, stopPushing := scaledByJobs(t)
	failAtMost := s.visitors(s.nodes...)

	stopPushing()
	s.push(0)
	s.lasts(30*time.Second, s.hasSize(4, 4))
	s.await(3*time.Minute, "the first step", s.hasSize(3, 3))
	s.lasts(15*time.Second, s.hasSize(3, 3))
	if out := s.cli("group", "why", "web"); !strings.Contains(out, "source may be broken") {
		t.Errorf("the explanation lacks the doubt:\n%s", out)
	}
	s.await(time.Minute, "the minimum", s.runsOnly(1, 2))
	s.lasts(15*time.Second, s.hasSize(2, 2))

	failAtMost(0)
	s.end()
}

// Nonsense changes nothing, and after one huge sample the group returns promptly.
func metricHasOutliers(t *testing.T) {
	s, _ := scaledByJobs(t)
	if out, code := paceline(t.Context(), "metrics", "push", "web", "jobs=NaN", "-e", s.nodes[0].api()); code == 0 {
		t.Errorf("NaN was accepted: %s", out)
	}
	s.cli("metrics", "push", "web", "jobs=-1")
	s.lasts(10*time.Second, s.hasSize(4, 4))

	s.cli("metrics", "push", "web", "jobs=1e12")
	s.pause(10 * time.Second)
	s.await(3*time.Minute, "the former size", s.hasSize(4, 5))
	s.end()
}

// The group converges on the new version at the new size, and no request fails.
func deployMeetsScaleOut(t *testing.T) {
	s := newStory(t)
	s.deployShop("--max", "6")
	s.begin(s.nodes[0])
	failAtMost := s.visitors(s.nodes...)

	s.cli("group", "scale", "web", "6")
	s.cli("deploy", "web", "--env", "RELEASE=2", "--detach")
	s.await(3*time.Minute, "six new instances", s.runsOnly(2, 6))

	failAtMost(0)
	s.end()
}

// The group converges, without orphans or duplicates. Its watch does not blame the version.
func leaderIsKilledInADeploy(t *testing.T) {
	s := newStory(t)
	s.deployShop("--max", "6", "--watch", "30s")
	victim := s.leader()
	others := s.others(victim)
	s.begin(others[0])
	s.visitors(others...)

	s.hasCauses(absent(victim))
	s.cli("group", "scale", "web", "6")
	s.cli("deploy", "web", "--env", "RELEASE=2", "--detach")
	victim.kill()
	s.names(absent(victim), others...)
	s.await(4*time.Minute, "six new instances", s.runsOnly(2, 6))

	victim.start()
	s.await(time.Minute, "one process for each instance", func() error {
		running := s.processesOf("web")
		if !slices.Equal(slices.Sorted(maps.Keys(running)), s.ids("web")) {
			return fmt.Errorf("the processes are %v", running)
		}
		return nil
	})
	s.twins()
	s.await(5*time.Minute, "the end of the watch", func() error {
		if watch := s.group("web").Rollout.Watch; watch.State != fsm.WatchPassed {
			return fmt.Errorf("it is %s: %s", watch.State, watch.Outcome)
		}
		return nil
	})
	s.end()
}

// One version wins whole, and the loser is told so.
func twoOperatorsDeploy(t *testing.T) {
	s := newStory(t)
	s.deployWeb()
	s.begin(s.nodes[0])

	outputs, codes := make([]string, 2), make([]int, 2)
	var operators sync.WaitGroup
	for k := range codes {
		operators.Go(func() {
			outputs[k], codes[k] = paceline(t.Context(), "deploy", "web", "--env", fmt.Sprint("OPERATOR=", k), "-e", s.nodes[k].api())
		})
	}
	operators.Wait()

	winner := slices.Index(codes, 0)
	if winner < 0 || codes[1-winner] == 0 || !strings.Contains(outputs[1-winner], "superseded") {
		t.Fatalf("the exit codes are %v, after %q", codes, outputs)
	}
	s.converged("web")
	for _, i := range s.active("web") {
		if env, err := environmentOf(i.PID); !slices.Contains(env, fmt.Sprint("OPERATOR=", winner)) {
			t.Errorf("instance %s of v%d is not the winner's: %v", i.ID, i.Version, err)
		}
	}
	s.end()
}

// Work stays off the node, and the leader stays.
func nodeRebootsInALoop(t *testing.T) {
	s := newStory(t)
	s.deployShop()
	victim, leader := s.bystander(), s.leader()
	others := s.others(victim)
	s.begin(others[0])
	failAtMost := s.visitors(others...)

	loop := about(victim.name, "node_restarting")
	s.hasCauses(loop, absent(victim), about(victim.name, "node_flapping"))
	victim.losePower()
	s.names(absent(victim), others...)
	s.await(time.Minute, "the work on other nodes", s.staysOff(victim))
	for range 4 {
		victim.start()
		s.lasts(15*time.Second, s.staysOff(victim))
		victim.losePower()
		s.pause(5 * time.Second)
	}
	victim.start()
	s.names(loop, others...)

	if now := s.leaderAmong(others...); now != leader {
		t.Errorf("%s leads instead of %s", now.name, leader.name)
	}
	failAtMost(0.02)
	s.end()
}

// Nothing expires early, even while that node leads.
func clockIsWrong(t *testing.T) {
	s := newStory(t)
	victim := s.others(s.leader())[0]
	s.begin(s.others(victim)[0])
	setKeys := func(prefix string) (keys []string) {
		for k, n := range slices.Repeat(s.nodes, 8) {
			keys = append(keys, fmt.Sprint(prefix, k))
			_, err := n.cli().PutKey(t.Context(), "orders", keys[k], []byte("v"), time.Hour)
			must(t, err)
		}
		return keys
	}
	keys := setKeys("before-")

	skew := about(victim.name, "clock_skew")
	s.hasCauses(skew, absent(victim))
	victim.term()
	victim.binary = s.binaryWithClockAhead(2 * time.Hour)
	victim.start()
	s.names(skew, s.others(victim)...)
	s.whole()
	s.cli("cluster", "transfer-leadership", victim.name)
	keys = append(keys, setKeys("during-")...)
	s.pause(15 * time.Second)
	for _, key := range keys {
		_, _, err := victim.cli().GetKey(t.Context(), "orders", key)
		must(t, err)
	}

	victim.term()
	victim.binary = ""
	victim.start()
	s.end()
}

// A cluster that was joined by names keeps going, and survives a restart.
func namesDoNotResolve(t *testing.T) {
	needs(t, "unshare", "mount")
	f := newFleet(t, 3)
	hosts := f.joinByNames()
	s := storyOf(f)
	s.deployWeb()
	victim := s.others(s.leader())[0]
	s.begin(s.others(victim)[0])
	failAtMost := s.visitors(s.others(victim)...)

	s.hasCauses(absent(victim))
	s.writeFile("hosts", "")
	s.pause(30 * time.Second)
	victim.term()
	victim.start()
	s.whole()
	mustPut(t, victim.cli(), "written", "without names")

	s.writeFile("hosts", hosts)
	failAtMost(0)
	s.end()
}

// The old instances keep serving, and setting the right value again is the way back.
func secretIsWrong(t *testing.T) {
	s := newStory(t)
	rotate := func(value string) {
		_, err := s.reader.PutSecret(t.Context(), "db-password", []byte(value))
		must(t, err)
	}
	rotate("right")
	s.deployWeb("--secret", "PASSWORD=db-password")
	s.begin(s.nodes[0])
	failAtMost := s.visitors(s.nodes...)

	s.hasCauses(about("web", "secret_rolled_back"))
	rotate("wrong")
	awaitStatus(t, "naming the secret", causeNamedWithin, s.nodes, says("secret_rolled_back", "db-password"))

	rotate("right")
	s.end()
	s.converged("web")
	failAtMost(0)
}

// The instance is replaced, start first, and its node is unharmed.
func instanceLeaksDescriptors(t *testing.T) {
	s := newStory(t)
	s.deployWeb()
	s.begin(s.nodes[0])
	failAtMost := s.visitors(s.nodes...)

	s.hasCauses(about("web", "instance_failing", "requests_failing", "instance_limit_near"))
	victim := s.injure("leak")
	s.names(about("web", "instance_failing", "requests_failing"), s.nodes...)
	s.await(2*time.Minute, "its replacement", s.replaces(victim))
	if out := s.cli("group", "activities", "web"); !strings.Contains(out, "fails its requests") {
		t.Errorf("the activities lack the cause:\n%s", out)
	}

	s.end()
	failAtMost(1.0 / 3)
}

// The limit of tasks stops the forks, the children end with the instance, and its reason names the limit.
func instanceForks(t *testing.T) {
	needs(t) // for cgroups
	s := newStory(t, "--instance-tasks", "32")
	s.deployWeb()
	s.begin(s.nodes[0])

	s.hasCauses(about("web", "group_degraded")) // until the replacement is healthy
	victim := s.injure("fork")
	s.await(time.Minute, "its replacement", s.replaces(victim))
	s.await(time.Minute, "the end of its children", func() error {
		if slices.ContainsFunc(processes(t), func(p process) bool { return p.env["PACELINE_INSTANCE"] == victim.ID }) {
			return errors.New("some are left")
		}
		return nil
	})

	ended, err := s.reader.GetInstance(t.Context(), victim.ID)
	must(t, err)
	if !strings.Contains(ended.Reason, "limit of processes") {
		t.Errorf("its reason is %q", ended.Reason)
	}
	s.end()
}

// The node stops its instances and its proxy, says why, and does not rejoin.
func runningNodeIsRemoved(t *testing.T) {
	s := storyOf(newFleet(t, 4))
	s.deployWeb("--min", "4")
	victim := s.others(s.leader())[0]
	others := s.others(victim)
	s.begin(others[0])
	own := victim.records()
	if len(own) == 0 {
		t.Fatalf("%s has no instance", victim.name)
	}

	s.hasCauses(about("orders", "replicas_missing"), about("web", "group_degraded")) // a removed node has no finding of its own
	s.await(time.Minute, "the removal", func() error {
		if out, code := paceline(t.Context(), "node", "remove", victim.name, "--force", "-e", others[0].api()); code != 0 {
			return errors.New(out)
		}
		return nil
	})
	victim.gone()
	victim.endsInstances(own)
	victim.says("removed")
	victim.refuses("removed")

	s.nodes = others
	s.whole()
	s.await(time.Minute, "its replacement", s.staysOff(victim))
	s.end()
}

// The survivor serves its own instances, and the cluster heals alone.
func twoOfThreeAreLost(t *testing.T) {
	s := newStory(t)
	s.deployWeb()
	survivor := s.others(s.leader())[0]
	lost := s.others(survivor)
	s.begin(survivor)
	failAtMost := s.visitors(survivor)

	noQuorum := about("", "no_leader")
	s.hasCauses(noQuorum, absent(lost[0]), absent(lost[1]))
	began := time.Now()
	lost[0].losePower()
	lost[1].losePower()
	s.names(noQuorum, survivor)
	s.names(absent(lost[0]), survivor)
	s.names(absent(lost[1]), survivor)
	s.pause(time.Until(began.Add(5 * time.Minute)))

	lost[0].start()
	lost[1].start()
	s.end()
	s.converged("web")
	failAtMost(0.01)
}

// The zone's instances are replaced elsewhere, and spread again after its return. Each node is a zone.
func zoneIsLost(t *testing.T) {
	s := newStory(t)
	s.deployWeb()
	victim := s.others(s.leader())[0]
	others := s.others(victim)
	s.begin(others[0])
	failAtMost := s.visitors(others...)

	s.hasCauses(absent(victim))
	victim.losePower()
	s.names(absent(victim), others...)
	s.await(2*time.Minute, "the work in other zones", s.staysOff(victim))
	victim.start()
	s.end()
	failAtMost(0.01)

	s.await(12*time.Minute, "an instance in each zone", func() error {
		if count := s.instancesByNode("web"); len(count) < len(s.nodes) {
			return fmt.Errorf("they are on %v", count)
		}
		return nil
	})
}

// A frozen instance, and then a slow one that passes its check, are taken out of rotation with few failures.
func instanceHangs(t *testing.T) {
	s := newStory(t)
	s.deployWeb()
	web, err := s.reader.GetGroup(t.Context(), "web")
	must(t, err)
	web.Service.Retry.PerTryTimeout = fsm.Duration(2 * time.Second)
	_, err = s.reader.PutGroup(t.Context(), *web)
	must(t, err)
	s.begin(s.nodes[0])
	failAtMost := s.visitors(s.nodes...)

	hung := about("web", "group_degraded", "too_few_healthy", "instance_failing", "requests_failing")
	s.hasCauses(hung)
	frozen := s.active("web")[0]
	must(t, syscall.Kill(frozen.PID, syscall.SIGSTOP))
	s.names(hung, s.nodes[0])
	s.await(2*time.Minute, "the frozen one's replacement", s.replaces(frozen))

	slow := s.injure("slow")
	s.names(about("web", "instance_failing"), s.nodes[0])
	s.await(2*time.Minute, "the slow one's replacement", s.replaces(slow))

	failAtMost(0.05)
	s.end()
}

// Traffic is unharmed, and the node heals alone.
func diskFills(t *testing.T) {
	needs(t)
	f := newFleet(t, 3)
	victim := f.nodes[0]
	tmpfs(t, victim, smallDisk)
	t.Cleanup(func() { unmount(victim) })
	s := storyOf(f)
	s.deployWeb()
	others := s.others(victim)
	s.begin(others[0])
	failAtMost := s.visitors(s.nodes...)

	full := about(victim.name, "disk_full")
	s.hasCauses(full, about(victim.name, "disk_low", "store_full"))
	free := fill(t, victim.dir)
	stopWriting := keepDoing(t, time.Second, func(context.Context, int) { useUpLog(t, others[0]) })
	s.names(full, others...)
	s.pause(20 * time.Second)
	stopWriting()
	free()

	s.end()
	s.whole()
	failAtMost(0)
}
