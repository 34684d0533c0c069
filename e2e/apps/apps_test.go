//go:build linux

package apps_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

var selection = flag.String("apps", "all", "the applications and features to test, separated by commas")

// features have a test and a cluster of their own.
var features = []string{"bank", "caddy", "cluster", "compose", "https", "private", "replicated", "restore", "shop", "sites"}

// patience bounds every wait; nothing depends on its length.
const patience = 3 * time.Minute

// maxLogLines is the most that the API returns, and far more than an instance logs here.
const maxLogLines = 10_000

// suite takes applications through their life on one cluster.
type suite struct {
	*cluster
	apps []*application
	load *load
	logs map[string]string // by instance
}

func TestRecipesUnderLoad(t *testing.T) {
	apps := selected(t)
	s := &suite{cluster: startCluster(interruptible(t), t), apps: apps, logs: map[string]string{}}

	s.deploy()
	s.load = startLoad(s.cluster, s.startBalancer(), apps)

	s.phase("the rolling update", s.update)
	s.phase("scale-in", func() { s.scale(2) })
	restarted := s.nodes[:1]
	if isFull() {
		s.phase("the drain", s.drain)
		restarted = s.nodes
	}

	s.load.allowCutStreams()
	for _, n := range restarted {
		s.phase("the restart of "+n.name, func() { s.restart(n) })
	}

	s.load.stop()
	for _, app := range apps {
		s.check(app)
		s.checkPlanted(app)
	}
}

func selected(t *testing.T) []*application {
	tier.Require(t, tier.CI)
	names := *selection
	if names == "all" {
		return applications
	}

	var apps []*application
	for name := range strings.SplitSeq(names, ",") {
		if slices.Contains(features, name) {
			continue
		}

		i := slices.IndexFunc(applications, func(app *application) bool { return app.name == name })
		if i < 0 {
			t.Fatalf("-apps: there is no application %q; use the name of a recipe's directory in examples/, or one of %q", name, features)
		}
		apps = append(apps, applications[i])
	}

	if len(apps) == 0 {
		t.Skip("no application is selected")
	}
	return apps
}

// skipUnlessSelected skips the test of one of the features.
func skipUnlessSelected(t *testing.T, feature string) {
	tier.Require(t, tier.CI)
	names := *selection
	if names != "all" && !slices.Contains(strings.Split(names, ","), feature) { //archtest:ok all are selected by default
		t.Skipf("runs with `make test-apps APPS=%s`", feature)
	}
}

// interruptible returns a context that ends on a signal, and before the test's timeout.
// Either would otherwise end the test without its cleanup, and leave processes behind.
func interruptible(t *testing.T) context.Context {
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGINT, syscall.SIGTERM)
	t.Cleanup(stop)

	deadline, ok := t.Deadline()
	if !ok {
		return ctx
	}
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(-2*cleanupTime))
	t.Cleanup(cancel)
	return ctx
}

// phase runs one operation under load. It returns when every kind of request has been tried meanwhile.
func (s *suite) phase(name string, operate func()) {
	began := time.Now()
	s.load.enter(name)
	operate()
	s.eventually("load during "+name, s.load.covered)

	for _, app := range s.apps {
		s.readLogs(app) // the cluster keeps only some stopped instances
	}
	s.t.Logf("%s took %s", name, time.Since(began).Round(time.Second))
}

// deploy runs the recipes, and tries each through every node.
func (s *suite) deploy() {
	began := time.Now()
	s.forEach(func(app *application) error { return app.deploy(s.cluster) })
	s.scale(3)

	for _, app := range s.apps {
		for _, n := range s.nodes {
			s.eventually(app.name+" through "+n.name, func() error { return app.try(s.cluster, n.traffic()) })
		}
	}
	s.t.Logf("the deploy took %s", time.Since(began).Round(time.Second))
}

// update rolls out a changed directory, as the recipes say.
func (s *suite) update() {
	s.forEach(func(app *application) error {
		_, err := s.shell(fmt.Sprintf("cd examples/%s; echo 2 >VERSION; paceline deploy %s .", app.name, app.group))
		return err
	})

	for _, app := range s.apps {
		s.settle(app, "version 2 only", func(live []fsm.Instance) bool {
			return !slices.ContainsFunc(live, func(i fsm.Instance) bool { return i.Version != 2 })
		})
	}
}

func (s *suite) scale(size int) {
	s.forEach(func(app *application) error {
		_, err := s.shell(fmt.Sprintf("paceline group scale %s %d --wait=%s", app.group, size, patience))
		return err
	})

	for _, app := range s.apps {
		s.settle(app, fmt.Sprint(size, " instances"), func(live []fsm.Instance) bool { return len(live) == size })
	}
}

// drain drains one node after another, until every application has had an instance moved.
func (s *suite) drain() {
	unmoved := slices.Clone(s.apps)
	for _, n := range s.nodes {
		isHere := func(i fsm.Instance) bool { return i.Node == n.name }
		before := len(unmoved)
		unmoved = slices.DeleteFunc(unmoved, func(app *application) bool { return slices.ContainsFunc(s.live(app), isHere) })
		if len(unmoved) == before {
			continue
		}

		s.paceline("node drain " + n.name + " --wait=" + patience.String())
		for _, app := range s.apps {
			s.settle(app, "no instance on "+n.name, func(live []fsm.Instance) bool { return !slices.ContainsFunc(live, isHere) })
		}
		s.paceline("node undrain " + n.name)
	}

	if len(unmoved) > 0 {
		s.t.Fatalf("no drain moved an instance of %s", unmoved[0].name)
	}
}

func (s *suite) restart(n *node) {
	s.restartNode(n)
	for _, app := range s.apps {
		s.settle(app, "2 instances", func(live []fsm.Instance) bool { return len(live) == 2 })
	}
}

// forEach calls do for all applications at once.
func (s *suite) forEach(do func(*application) error) {
	results := make(chan error)
	for _, app := range s.apps {
		go func() { results <- do(app) }()
	}

	var err error
	for range s.apps {
		err = errors.Join(err, <-results)
	}
	must(s.t, err)
}

func (s *suite) instances(app *application) []fsm.Instance {
	var list *client.List[fsm.Instance]
	s.eventually("the instances of "+app.name, func() (err error) {
		list, err = s.api.GroupInstances(s.ctx, app.group, client.WithConsistency(client.Strong))
		return err
	})
	return list.Items
}

func (s *suite) live(app *application) []fsm.Instance {
	return slices.DeleteFunc(s.instances(app), func(i fsm.Instance) bool { return i.State.Terminal() })
}

// settle waits until an application's live instances are healthy and meet a condition.
func (s *suite) settle(app *application, want string, isMet func(live []fsm.Instance) bool) {
	s.eventually(app.name+" to have "+want, func() error {
		live := s.live(app)
		for _, i := range live {
			if i.State != fsm.Running || i.Health != fsm.Healthy {
				return fmt.Errorf("%s is %s and %s", i.ID, i.State, i.Health)
			}
		}
		if !isMet(live) {
			return fmt.Errorf("it has %+v", live)
		}
		return nil
	})
}

// readLogs keeps the longest log that it has seen of each instance. It ignores a log that
// cannot be read: if that has a request, the verdict reports the request as unlogged.
func (s *suite) readLogs(app *application) {
	for _, i := range s.instances(app) {
		log, err := s.api.InstanceLogs(s.ctx, i.ID, client.LogOptions{Tail: maxLogLines})
		if err != nil {
			continue
		}

		text, _ := io.ReadAll(log)
		_ = log.Close()
		if len(text) > len(s.logs[i.ID]) {
			s.logs[i.ID] = string(text)
		}
	}
}

// judge waits until the logs have caught up with the outcomes, and returns the verdict.
func (s *suite) judge(app *application, outcomes []outcome, isComplete func(verdict) bool) verdict {
	var v verdict
	_ = poll(s.ctx, time.Minute, func() error { // the caller reports an incomplete verdict
		s.readLogs(app)
		v = judge(outcomes, s.logs)
		if !isComplete(v) {
			return errors.New("the logs are behind")
		}
		return nil
	})
	return v
}

func (s *suite) check(app *application) {
	outcomes := s.load.outcomesOf(app)
	v := s.judge(app, outcomes, func(v verdict) bool { return len(v.unlogged) == 0 })
	s.t.Logf("%s: %d requests %v: %d failed, %d executed twice, %d in no log",
		app.name, len(outcomes), countKinds(outcomes), len(v.failed), len(v.repeated), len(v.unlogged))

	problems := v.problems()
	for _, problem := range problems[:min(len(problems), 20)] {
		s.t.Errorf("%s: %s", app.name, problem)
	}

	for _, i := range s.instances(app) {
		if i.State == fsm.Failed {
			s.t.Errorf("%s: an instance failed: %+v\n%s", app.name, i, harness.LastLines(s.logs[i.ID], 20))
		}
		if i.State == fsm.Lost {
			s.t.Logf("%s: %s was marked down, so %s was replaced", app.name, i.Node, i.ID)
		}
	}
}

// checkPlanted sends a request that fails and one ID twice, and expects the verdict to name both.
func (s *suite) checkPlanted(app *application) {
	c := s.load.newCaller(app)
	defer c.close()

	twice := app.name + "-planted-duplicate"
	must(s.t, app.kinds[0].send(s.ctx, c, twice))
	outcomes := []outcome{
		s.load.send(c, app.kinds[0], twice),
		s.load.send(c, kind{name: "invalid", send: app.invalid}, app.name+"-planted-failure"),
	}

	v := s.judge(app, outcomes, func(v verdict) bool { return len(v.repeated) > 0 })
	if len(v.failed) != 1 || len(v.repeated) != 1 || len(v.unlogged) != 0 {
		s.t.Errorf("%s: planted one failure and one duplicate, but found %q", app.name, v.problems())
	}
}

func countKinds(outcomes []outcome) string {
	counts := map[string]int{}
	for _, o := range outcomes {
		counts[o.kind]++
	}
	return strings.TrimPrefix(fmt.Sprint(counts), "map")
}
