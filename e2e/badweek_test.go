//go:build linux

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"
)

// daysAtOnce is how many of these clusters two cores carry without slow responses of their own.
const daysAtOnce = 4

// TestBadWeek takes a small cluster through each of the slow faults of a bad week. Status must name the cause, or place
// it outside the group, and no hint or reaction may do harm. The last two events show that a group still grows where
// that helps. The checks of [TestEvents] apply too. Each log has a line that begins with "named after".
func TestBadWeek(t *testing.T) {
	full(t)
	runEvents(t, daysAtOnce, []namedEvent{
		{"resolver", resolverIsSilent},
		{"database", databaseIsSlow},
		{"provider", providerIsDown},
		{"slower", groupIsSlower},
		{"slownode", nodeIsSlow},
		{"memory", memoryLeaks},
		{"files", descriptorsLeak},
		{"disk", neighbourFillsTheDisk},
		{"storm", listenersReconnect},
		{"flapping", nodeKeepsFreezing},
		{"errors", instancesFailFast},
		{"tied", hashTiesTheLoad},
		{"overload", everyRequestTimesOut},
		{"absorbed", workersAbsorbASlowDependency},
	})
}

// Every request fails after 10 s, because the program cannot look up its database. More instances fail alike.
func resolverIsSilent(t *testing.T) {
	names, database := newResolver(t), newDependency(t)
	d := newDay(t)
	d.serve("web", "--min 3 --max 9 --scale-on requests=10 --env WORKERS=8", slices.Concat(database.flags, names.flags)...)
	d.traffic("web", 6)
	d.beginsWell(d.nodes[0], healthyPast)

	d.hasCauses(symptomsOf("web"))
	d.neverSays(moreCapacity)
	names.isSilent.Store(true)
	d.reports(symptomsOf("web"), outsideTheGroup)
	d.undoesGrowth("web", 3)

	names.isSilent.Store(false)
	d.forgetsOutage("web", 3)
}

// The database serves 10 of the 14 queries a second, and fewer if the group opens more connections.
func databaseIsSlow(t *testing.T) {
	database := newDependency(t)
	d := newDay(t)
	d.serve("web", "--min 2 --max 12 --scale-on requests=20 --env WORKERS=6", database.flags...)
	d.keepVisiting(guestsOf("web", 56), 4*time.Second, d.nodes...)
	d.beginsWell(d.nodes[0], healthyPast)

	d.hasCauses(symptomsOf("web"))
	d.neverSays(moreCapacity)
	database.now(thrashes())
	d.reports(symptomsOf("web"), outsideTheGroup)
	d.undoesGrowth("web", 2)
	d.lasts(20*time.Second, d.isSized("web", 2, 2))

	database.recovers()
	d.forgetsOutage("web", 2)
}

// The provider of a task hangs, and then refuses. Every task succeeds afterwards, with the default attempts.
func providerIsDown(t *testing.T) {
	provider := newDependency(t)
	d := newDay(t)
	d.serve("shop", "--min 2 --max 10 --scale-on requests=20 --shard-key path:1 --turns --handles tasks", provider.flags...)
	var orders outcomes
	keepDoing(t, time.Second/2, func(ctx context.Context, turn int) {
		orders.add(d.nodeFor(turn).startTasks(ctx, "shop", fmt.Sprint("order", turn%20), `{"name": "charge"}`))
	})
	d.beginsWell(d.nodes[0], healthyPast)

	tasks := about("shop", "tasks_failing", "tasks_retrying", "tasks_late")
	d.hasCauses(tasks, about("shop", "trial_undone"))
	d.neverSays(moreCapacity)
	provider.now(takes(time.Minute))
	d.reports(tasks, outsideTheGroup+"|servers that the tasks call")
	d.undoesGrowth("shop", 2)
	provider.now(refuses)
	d.pause(20 * time.Second)

	provider.recovers()
	started, _ := orders.counts()
	d.await(3*time.Minute, "the tasks of the outage", func() error {
		if done := provider.pathsServed(); done < started {
			return fmt.Errorf("%d of %d have succeeded", done, started)
		}
		return nil
	})
	d.undoesGrowth("shop", 2) // the backlog is a burst of load
	d.forgetsOutage("shop", 2)
}

// A lightly loaded group takes 3 s in place of 20 ms. Nothing fails, and no worker is short.
func groupIsSlower(t *testing.T) {
	database := newDependency(t)
	d := newDay(t)
	d.serve("web", "--min 3 --max 9 --scale-on requests=20", database.flags...)
	requests := d.traffic("web", 3)
	d.beginsWell(d.nodes[0], healthyPast)

	d.hasCauses(symptomsOf("web"))
	d.neverSays(moreCapacity)
	database.now(takes(3 * time.Second))
	d.reports(about("web", "requests_slow"), outsideTheGroup)
	d.undoesGrowth("web", 3)

	database.recovers()
	d.forgetsOutage("web", 3)
	d.holds(requests.noneFailed)
}

// The instances of two groups take 800 ms on one node, and 20 ms elsewhere. They keep their sessions, but new sessions
// and instances go elsewhere. The version under watch is not rolled back.
func nodeIsSlow(t *testing.T) {
	d := newDay(t)
	d.serve("web", "--min 3 --max 9 --scale-on requests=20")
	d.serve("app", "--min 3 --max 9 --scale-on requests=20 --sessions sticky")
	d.traffic("web", 5)
	d.run("deploy web --env RELEASE=2 --watch 30m")
	regulars := guestsOf("app", 15)
	d.keepVisiting(regulars, 3*time.Second, d.nodes...)
	victim := d.others(d.leader())[0]
	d.beginsWell(d.leader(), healthyPast)

	d.hasCauses(about(victim.name, "node_slow"), about("web", "requests_slow"), about("app", "requests_slow"))
	d.neverSays(moreCapacity, outsideTheGroup)
	slowWeb, slowApp := d.instanceOn(victim, "web"), d.instanceOn(victim, "app")
	d.setFault(slowWeb, "delay=0.8")
	d.setFault(slowApp, "delay=0.8")
	d.reports(about(victim.name, "node_slow"), victim.name)
	d.reports(about("app", "requests_slow"), nameOf(slowApp))

	d.await(time.Minute, "new sessions elsewhere", func() error {
		for k, newcomer := range guestsOf("app", 24) {
			if instance, err := newcomer.get(t.Context(), d.nodeFor(k), "/"); err != nil || instance == slowApp.ID {
				return fmt.Errorf("session %d is at instance %s: %v", k, instance, err)
			}
		}
		return nil
	})
	d.holds(d.isSized("web", 3, 3), d.isSized("app", 3, 3))
	d.run("group update web --min 6")
	d.await(time.Minute, "six instances of the watched version", d.runsOnly(2, 6))
	if count := d.instancesByNode("web"); count[victim.name] != 1 {
		t.Errorf("the instances of web are on %v, and %s is slow", count, victim.name)
	}

	d.setFault(slowWeb, "none")
	d.setFault(slowApp, "none")
	d.end()
	t.Logf("the watch: %+v", d.group("web").Rollout.Watch)
	d.holds(stayPut(regulars), d.replacesNothing("web"), d.replacesNothing("app"), d.runsOnly(2, 6))
}

// leaks is the story of a sticky group in which one instance keeps something in each of its three requests a second.
// The warning comes before the limit, and costs no request, session or instance.
func leaks(t *testing.T, fault, resource string, flags ...string) {
	d := newDay(t)
	d.serve("web", "--min 3 --max 8 --scale-on requests=20 --sessions sticky", flags...)
	regulars := guestsOf("web", 18)
	requests := d.keepVisiting(regulars, 2*time.Second, d.nodes...)
	d.beginsWell(d.nodes[0], healthyPast)

	near := about("web", "instance_limit_near")
	d.hasCauses(near)
	d.neverSays(moreCapacity, outsideTheGroup)
	victim := d.injure(fault)
	d.reports(near, nameOf(victim))
	d.reports(near, resource)

	d.setFault(victim, "none")
	d.end()
	d.holds(requests.noneFailed, stayPut(regulars), d.replacesNothing("web"), d.isSized("web", 3, 3))
}

// The instance would reach its limit after about 200 s.
func memoryLeaks(t *testing.T) {
	needs(t) // for cgroups
	leaks(t, "memory=150000", "memory", "--memory", "96")
}

// The instance would reach its limit after about 80 s.
func descriptorsLeak(t *testing.T) { leaks(t, "files=256", "file descriptors") }

// Another program's log fills the leader's disk, where the keys take almost nothing. A warning comes first.
func neighbourFillsTheDisk(t *testing.T) {
	needs(t)
	f := newFleet(t, 3)
	victim := f.nodes[0]
	victim.flags = []string{"--pressure-after", "24h"} // the harness's 0 also ends the warnings about the machine's limits
	tmpfs(t, victim, 2*smallDisk)
	t.Cleanup(func() { unmount(victim) })
	d := dayOf(storyOf(f))
	if d.leader() != victim {
		d.run("cluster transfer-leadership " + victim.name)
	}
	d.serve("web", "--min 3 --sessions sticky")
	regulars := guestsOf("web", 12)
	requests := d.keepVisiting(regulars, 3*time.Second, d.nodes...)
	d.beginsWell(f.nodes[1], 0)

	d.hasCauses(about(victim.name, "node_limit_near", "disk_low", "disk_full", "store_full"))
	d.neverSays(deletingData, moreCapacity)
	log, err := os.Create(filepath.Join(victim.dir, "neighbour.log"))
	must(t, err)
	lines := make([]byte, 4<<20)
	stopLogging := keepDoing(t, time.Second, func(context.Context, int) { _, _ = log.Write(lines) }) // it ignores a full disk
	d.reports(about(victim.name, "node_limit_near"), "disk")
	stopLogging()

	d.startClock()
	free := fill(t, victim.dir)
	stopWriting := keepDoing(t, time.Second, func(context.Context, int) { useUpLog(t, d.witness) })
	d.reports(about(victim.name, "disk_full"), "disk is full")
	stopWriting()
	d.pause(20 * time.Second) // for the store's finding

	free()
	must(t, errors.Join(log.Close(), os.Remove(log.Name())))
	d.end()
	d.holds(requests.noneFailed, stayPut(regulars), d.replacesNothing("web"))
}

// All listeners of one key reconnect at once, and its turns take 100 ms. More instances cannot serve one key faster.
func listenersReconnect(t *testing.T) {
	d := newDay(t)
	d.deploy("chat", "--route", "--min", "2", "--max", "10", "--scale-on", "requests=20", "--shard-key", "path:2", "--turns", "--handles", "listeners", "--env", "DELAY=0.1")
	d.beginsWell(d.nodes[0], 0) // the listeners take half a minute to connect

	queue := about("chat", "key_queue_long")
	d.hasCauses(queue, symptomsOf("chat"), about("chat", "shard_limit"))
	d.neverSays(moreCapacity, outsideTheGroup)
	reconnectStorm(d.fleet, func() {
		d.startClock()
		d.reports(queue, "key")
	})

	d.await(4*time.Minute, "the size from before the storm", d.isSized("chat", 2, 2))
	d.forgetsOutage("chat", 2)
}

// A node and its instance freeze for 6 s, four times. Each of its sessions has one stand-in, and the others stay.
func nodeKeepsFreezing(t *testing.T) {
	d := newDay(t)
	d.serve("web", "--min 3 --sessions sticky")
	victim := d.others(d.leader())[0]
	frozen := d.instanceOn(victim, "web")
	regulars := guestsOf("web", 18)
	d.keepVisiting(regulars, 2*time.Second, d.others(victim)...)
	d.beginsWell(d.leader(), healthyPast)

	unstable := about(victim.name, "node_flapping")
	d.hasCauses(unstable, absent(victim))
	d.neverSays(moreCapacity, outsideTheGroup)
	var naming sync.WaitGroup
	defer naming.Wait()
	naming.Go(func() { d.reports(unstable, victim.name) })
	for range 4 {
		victim.signalAll(syscall.SIGSTOP)
		d.pause(6 * time.Second)
		victim.signalAll(syscall.SIGCONT)
		d.pause(15 * time.Second)
	}
	naming.Wait()

	moved := 0
	for _, g := range regulars {
		used := g.servedBy()
		if len(used) > 1 {
			moved++
		}
		if len(used) > 2 {
			t.Errorf("a session has had more than one stand-in: %v", used)
		}
	}
	if moved == 0 {
		t.Error("no session has needed a stand-in, so the event proves nothing")
	}
	d.end()
	d.holds(stayPut(regulars, frozen), d.replacesNothing("web"))
}

// One instance of web fails all its requests, and one of app 30 %. Both are named, and only the first is replaced.
func instancesFailFast(t *testing.T) {
	d := newDay(t)
	regulars := map[string][]*guest{"web": guestsOf("web", 12), "app": guestsOf("app", 18)}
	for group, guests := range regulars {
		d.serve(group, "--min 3 --max 8 --scale-on requests=20 --sessions sticky")
		d.keepVisiting(guests, 2*time.Second, d.nodes...)
	}
	d.beginsWell(d.nodes[0], healthyPast)

	failing := about("web", "instance_failing", "requests_failing")
	d.hasCauses(failing, about("app", "instance_failing", "requests_failing"))
	d.neverSays(moreCapacity, outsideTheGroup)
	broken, flaky := d.active("web")[0], d.active("app")[0]
	d.setFault(broken, "errors=1")
	d.setFault(flaky, "errors=0.3")
	d.reports(failing, broken.ID)
	d.reports(about("app", "requests_failing"), nameOf(flaky))
	d.await(2*time.Minute, "the broken one's replacement", d.replaces(broken))
	d.pause(time.Minute - d.sinceFault())

	d.setFault(flaky, "none")
	d.end()
	d.holds(stayPut(regulars["web"], broken), stayPut(regulars["app"], flaky), d.replacesNothing("app"))
	d.holds(d.isSized("web", 3, 3), d.isSized("app", 3, 3))
}

// All clients of office share one address, and all of tenant one header. The first growth shows that the hash ties
// their load to one instance, and does not last.
func hashTiesTheLoad(t *testing.T) {
	const flags = "--min 1 --max 6 --scale-on requests=4 --env DELAY=0.2 --env WORKERS=1"
	d := newDay(t)
	d.serve("office", flags+" --balancer ip_hash")
	d.serve("tenant", flags+" --balancer hash --hash-on header:Tenant")
	d.beginsWell(d.nodes[0], 0)

	groups := []string{"office", "tenant"}
	d.neverSays(outsideTheGroup, "database")
	for _, group := range groups {
		d.hasCauses(symptomsOf(group), about(group, "sticky_load"))
		guests := guestsOf(group, 12)
		for _, g := range guests {
			g.header = http.Header{"Tenant": {"acme"}}
		}
		d.keepVisiting(guests, 0, d.nodes...)
	}
	for _, group := range groups {
		d.reports(about(group, "sticky_load"), "instance")
	}

	d.neverSays(moreCapacity)
	areSmall := func() error { return errors.Join(d.isSized("office", 1, 2)(), d.isSized("tenant", 1, 2)()) }
	d.await(4*time.Minute, "the size for five requests a second", areSmall)
	d.lasts(30*time.Second, areSmall)
	for _, group := range groups {
		d.holds(d.replacesNothing(group))
		if learned := d.learnedCapacity(group); len(learned) > 0 {
			t.Errorf("tied load has taught %s a capacity: %q", group, learned)
		}
	}
}

// growsUntilServed waits until web has a size and serves all its requests again. It must then keep both.
func (d *day) growsUntilServed(size int, requests *outcomes) {
	d.t.Helper()
	d.await(4*time.Minute, "the size for the load", d.isSized("web", size, 10))
	d.await(4*time.Minute, "responses to all requests", requests.succeedInARow(100))
	d.lasts(45*time.Second, d.isSized("web", size, 10))
	d.holds(requests.succeedInARow(100), d.replacesNothing("web"))

	if _, failed := requests.counts(); failed == 0 {
		d.t.Error("no request has timed out, so the group was not overloaded")
	}
	if len(d.learnedCapacity("web")) == 0 {
		d.t.Errorf("the overload has taught no capacity: %+v", d.why("web"))
	}
}

// Two instances serve 5 requests a second, far below their target, and get 7. They work on requests that have timed
// out, so soon none succeeds.
func everyRequestTimesOut(t *testing.T) {
	d := newDay(t)
	d.serve("web", "--min 2 --max 10 --scale-on requests=50 --env DELAY=0.4 --env WORKERS=1")
	d.limitRequests("web", 2*time.Second)
	d.traffic("web", 2)
	d.beginsWell(d.nodes[0], healthyPast)

	d.hasCauses(symptomsOf("web"))
	d.neverSays(outsideTheGroup)
	d.growsUntilServed(3, d.traffic("web", 5))
	d.end()
}

// The database takes 1 s for any number of queries, so two instances with two workers each serve half of the load.
func workersAbsorbASlowDependency(t *testing.T) {
	database := newDependency(t)
	d := newDay(t)
	d.serve("web", "--min 2 --max 10 --scale-on requests=20 --env WORKERS=2", database.flags...)
	d.limitRequests("web", 5*time.Second)
	requests := d.traffic("web", 8)
	d.beginsWell(d.nodes[0], healthyPast)

	d.hasCauses(symptomsOf("web"))
	database.now(takes(time.Second))
	d.await(time.Minute, "the first timeout", func() error {
		if requests.noneFailed() == nil {
			return errors.New("all requests succeed")
		}
		return nil
	})
	d.growsUntilServed(4, requests)

	database.recovers()
	d.end()
}
