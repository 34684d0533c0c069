//go:build linux

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// These events of [TestEvents] are about a group's size, its policies and its sessions.

// advisedCommand finds the commands in a hint.
var advisedCommand = regexp.MustCompile(`: paceline ([^;]+)`)

// followsHint runs the commands that the hint of a finding advises.
func (s *story) followsHint(finding expected) {
	s.t.Helper()
	st, err := s.reader.Status(s.t.Context())
	must(s.t, err)

	found := slices.Concat(st.Problems, st.Warnings)
	k := slices.IndexFunc(found, finding.matches)
	if k < 0 || !advisedCommand.MatchString(found[k].Hint) {
		s.t.Fatalf("no command is advised for %v: %+v", finding, found)
	}

	s.t.Logf("%s; hint: %s", found[k].Message, found[k].Hint)
	for _, command := range advisedCommand.FindAllStringSubmatch(found[k].Hint, -1) {
		s.cli(strings.Fields(command[1])...)
	}
}

// prints runs a command, which may fail, and checks that its output has some texts.
func (s *story) prints(command string, texts ...string) {
	s.t.Helper()
	out, _ := paceline(s.t.Context(), append(strings.Fields(command), "-e", s.nodes[0].api())...)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			s.t.Errorf("paceline %s does not print %q:\n%s", command, text, out)
		}
	}
}

// run runs commands whose arguments have no spaces, and which must succeed.
func (s *story) run(commands ...string) {
	s.t.Helper()
	for _, command := range commands {
		s.cli(strings.Fields(command)...)
	}
}

// isHeldBy is the story of a worker that needs 4 instances, and that the commands of a limit keep smaller. Status,
// "group why" and "group status" name the limit, and the advised commands let the group grow.
func isHeldBy(t *testing.T, limit string, commands ...string) {
	s := newStory(t)
	s.deploy("web", "--min", "1", "--max", "9", "--price", "1")
	s.run(commands...)
	s.begin(s.nodes[0])

	held := about("web", "group_at_max")
	s.hasCauses(held)
	stopPushing := s.push(160)
	s.pause(20 * time.Second) // a peak of 45 s is usual
	s.explains("group_at_max", limit)
	s.prints("group why web", limit, "paceline ")
	s.prints("group status web", limit)
	s.run("status --check")

	s.followsHint(held)
	s.await(time.Minute, "the size for the load", s.hasSize(4, 9))
	stopPushing()
	s.push(5) // a step policy would go on to the new maximum
	s.end()
}

func groupStaysAtItsMaximum(t *testing.T) {
	isHeldBy(t, "policy load needs 4", "group update web --max 2 --scale-on jobs=50")
}

func stepPolicyStaysAtTheMaximum(t *testing.T) {
	isHeldBy(t, "at its maximum of 2", "group update web --max 2",
		"policy create web up --metric jobs --operator > --threshold 10 --direction up --adjustment 1 --cooldown 5s")
}

func costLimitIsReached(t *testing.T) {
	isHeldBy(t, "cost limit of 1.5", "group update web --scale-on jobs=50 --max-hourly-cost 1.5")
}

func suspensionIsForgotten(t *testing.T) {
	isHeldBy(t, "its autoscaling is suspended", "group update web --scale-on jobs=50", "autoscaler suspend web --reason test")
}

func shadowModeIsForgotten(t *testing.T) {
	isHeldBy(t, "the policy is in shadow mode", "policy create web load --type target --metric jobs --target 50 --mode shadow")
}

// Status, "group why" and the push name the metric that arrives, and none blames the source.
func metricIsMisspelt(t *testing.T) {
	s, stopPushing := scaledByJobs(t)
	s.hasCauses(about("web", "metric_missing"))

	s.pause(10 * time.Second) // for the source's rhythm
	stopPushing()
	stopMisspelling := s.pushAs("jobz", 160)
	s.explains("metric_missing", "jobz arrives instead")
	s.prints("group why web", "jobz arrives instead")
	s.prints("metrics push web jobz=160", "did you mean jobs?")

	stopMisspelling()
	s.push(160)
	s.end()
}

// Status names both policies, and the group keeps its size at the advised threshold.
func policiesFight(t *testing.T) {
	s := newStory(t, "--evaluation-interval", "5s") // the default; nodes would miss a size that lasts only two seconds
	s.deployWeb("--min", "2", "--max", "3")
	s.run("policy create web up --metric requests --operator > --threshold 4.2 --direction up --adjustment 1 --cooldown 10s",
		"policy create web down --metric requests --operator < --threshold 4 --direction down --adjustment 1 --cooldown 10s")
	s.begin(s.nodes[0])

	fight := about("web", "group_flapping")
	s.hasCauses(fight)
	failAtMost := s.visitors(s.nodes...)
	s.pause(30 * time.Second) // it takes three reversals
	s.explains("group_flapping", "policy down removes the instances that policy up adds")

	s.followsHint(fight)
	s.await(time.Minute, "the larger size", s.hasSize(3, 3))
	s.end()
	s.lasts(30*time.Second, s.hasSize(3, 3))
	failAtMost(0)
}

// The command warns, and the remedy that it names holds the size.
func policyUndoesAManualSize(t *testing.T) {
	s, _ := scaledByJobs(t)
	// It "will" or "may", depending on whether the last evaluation has had a pushed value.
	s.prints("group scale web 2", "override this size", "paceline autoscaler suspend web")
	s.await(time.Minute, "the size for the load", s.hasSize(4, 4))

	s.run("autoscaler suspend web --for 1h --reason test", "group scale web 5")
	s.lasts(15*time.Second, s.hasSize(5, 5))
	s.end()
}

// A secret in use stays. Deleting one of the previous version warns that a rollback needs it.
func secretIsDeleted(t *testing.T) {
	s := newStory(t)
	set := func() {
		_, err := s.reader.PutSecret(t.Context(), "db-password", []byte("right"))
		must(t, err)
	}
	set()
	s.deploy("web", "--secret", "PASSWORD=db-password")
	s.begin(s.nodes[0])
	s.prints("secret delete db-password", "is used by group web")

	s.run("deploy web --unset-env PASSWORD")
	s.prints("secret delete db-password", "a rollback of group web to web v1 needs this secret")
	set()
	s.run("group rollback web")
	s.end()
}

// Status names the drain once capacity is short, and undraining heals the group.
func drainedNodeIsForgotten(t *testing.T) {
	s := newStory(t, "--cpu", "1")
	s.deploy("web", "--min", "2", "--max", "3", "--cpu", "0.6")
	victim := s.others(s.leader())[0]
	s.run("node drain " + victim.name + " --wait")
	s.hasCauses(about("web", "no_capacity", "too_few_healthy"), about("orders", "too_few_nodes"))

	s.run("group scale web 3")
	s.explains("no_capacity", "drain")
	s.run("node undrain " + victim.name)
	s.await(time.Minute, "full capacity", s.isHealthy("web"))
	s.end()
}

// Status names the flag, and a larger range heals the group.
func instancePortsRunOut(t *testing.T) {
	s := storyOf(newFleet(t, 1, "--instance-ports", "21000-21001"))
	s.deploy("web", "--min", "2", "--max", "3")
	s.hasCauses(about("web", "too_few_healthy", "group_degraded"))

	s.run("group scale web 3")
	s.explains("too_few_healthy", "restart node n1 with a larger range in --instance-ports")

	only := s.nodes[0]
	only.term()
	only.flags = append(only.flags, "--instance-ports", "21000-21009")
	only.start()
	s.await(2*time.Minute, "full capacity", s.isHealthy("web"))
}

// Both deploy and status name the address on which the program listens, and the variable that it should use.
func programListensOnLoopback(t *testing.T) {
	s := newStory(t)
	s.begin(s.nodes[0])

	s.hasCauses(about("web", "crash_loop", "too_few_healthy"))
	s.writeFile("web.py", storySource)
	s.prints("deploy web --command "+python+" --arg "+s.path("web.py")+" --env BIND=127.0.0.1 --check-http /healthz --check-grace 4s",
		"the program listens on 127.0.0.1:", "listen on $PACELINE_ADDRESS")
	s.explains("too_few_healthy", "the program listens on 127.0.0.1:")
	s.explains("too_few_healthy", "listen on $PACELINE_ADDRESS")

	s.run("deploy web --env BIND=")
	s.converged("web")
	s.end()
}

// shoppers is a story with a sticky group of two instances, and 30 clients that each have a session.
func shoppers(t *testing.T) (*story, []*browser) {
	s := newStory(t)
	s.run("deploy web --command @sample --check-http /healthz --route --min 2 --max 4 --sessions sticky --bake 2s")
	s.begin(s.nodes[0])

	clients := make([]*browser, 30)
	for k := range clients {
		clients[k] = &browser{}
		_, err := clients[k].ask(s.nodes[k%len(s.nodes)])
		must(t, err)
	}
	return s, clients
}

// keepTheirInstances is the check that no client has moved.
func (s *story) keepTheirInstances(clients []*browser) func() error {
	var homes []string
	for _, b := range clients {
		homes = append(homes, b.at)
	}

	return func() error {
		for k, b := range clients {
			if at, err := b.ask(s.nodes[k%len(s.nodes)]); err != nil || at != homes[k] {
				return fmt.Errorf("client %d has moved from %s to %s: %v", k, homes[k], at, err)
			}
		}
		return nil
	}
}

// The idle instances go first, and a scale-in that ends sessions records how many.
func stickyGroupShrinks(t *testing.T) {
	s, clients := shoppers(t)
	stay := s.keepTheirInstances(clients)
	s.run("group scale web 4 --wait", "group scale web 2 --wait")
	must(t, stay())

	s.run("group update web --min 1", "group scale web 1 --wait")
	s.prints("group activities web", "scale-in: desired is 1; ends 15 active sessions")
	s.end()
}

// The dry run and the deploy count the sessions, and all of them last through the grace that this deploy sets.
func deployEndsSessions(t *testing.T) {
	const grace = 25 * time.Second

	s, clients := shoppers(t)
	stay := s.keepTheirInstances(clients)
	s.prints("deploy web --env V=2 --dry-run", "ends 30 active sessions", "--stop-grace")
	s.prints("deploy web --env V=2 --stop-grace 25s --detach", "ends 30 active sessions after a grace of 25s")

	s.await(time.Minute, "the first drain", func() error {
		if s.group("web").States[fsm.Draining] == 0 {
			return errors.New("no instance drains")
		}
		return nil
	})
	s.lasts(grace-5*time.Second, stay)
	s.await(2*time.Minute, "the new version", s.runsOnly(2, 2))

	for _, b := range clients {
		_, err := b.ask(s.nodes[0])
		must(t, err)
	}
	s.prints("group restart web --detach", "the rollout ends 30 active sessions after a grace of 25s")
	s.end()
}

// Each command that ends sessions without a deploy counts them.
func commandsEndSessions(t *testing.T) {
	s, clients := shoppers(t)
	settle := func() {
		s.converged("web")
		for _, b := range clients {
			_, err := b.ask(s.nodes[0])
			must(t, err)
		}
	}

	_, err := s.reader.PutSecret(t.Context(), "db-password", []byte("first"))
	must(t, err)
	s.run("deploy web --secret PASSWORD=db-password")
	settle()

	var meta client.Meta
	_, err = s.reader.PutSecret(t.Context(), "db-password", []byte("second"), client.Capture(&meta))
	if err != nil || !strings.Contains(meta.Warning, "ends 30 active sessions of group web") {
		t.Errorf("a new value of the secret warns %q: %v", meta.Warning, err)
	}
	settle()

	s.prints("group rollback web --to 1", "the rollback ends 30 active sessions")
	settle()
	s.run("group update web --min 1")
	s.prints("group scale web 1 --wait", "the scale-in ends at least")
	settle()

	home := s.active("web")[0].Node
	s.hasCauses(about("orders", "too_few_nodes"))
	s.prints("node drain "+home, "the drain ends up to 30 active sessions of group web")
	s.run("node undrain " + home)
	settle()

	s.prints("group update web --sessions stateless", "active sessions at once", "keep --sessions sticky")
	s.end()
}

// A version that has dropped a long grace is rolled back without waiting for that grace, although it has sessions.
func badVersionHasSessions(t *testing.T) {
	s := newStory(t)
	s.run("deploy web --command @sample --check-http /healthz --route --min 2 --sessions sticky --bake 2s --stop-grace 1h",
		"deploy web --env V=bad --stop-grace 0s")
	s.begin(s.nodes[0])
	for range 30 {
		_, err := new(browser).ask(s.nodes[0])
		must(t, err)
	}

	s.run("group rollback web --detach")
	s.await(time.Minute, "the good version", s.runsOnly(1, 2))
	s.end()
}

// A version that fails requests is rejected while the old instances are still in the grace that it has given them.
func badVersionSetsAGrace(t *testing.T) {
	s, clients := shoppers(t)
	s.hasCauses(about("web", "requests_failing", "instance_failing"))
	keepDoing(t, visitPause/2, func(_ context.Context, turn int) {
		known, at := *clients[turn%len(clients)], s.nodes[turn%len(s.nodes)]
		_, _ = known.ask(at) // the rollout is the judge
		_, _ = new(browser).ask(at)
	})

	s.run("deploy web --env SAMPLE_FAULT=flaky --stop-grace 10m --detach")
	s.await(2*time.Minute, "the rollback", func() error {
		if st := s.group("web"); st.Version != 1 {
			return errors.New(st.Explanation)
		}
		return nil
	})
}
