// Package demo tells the story of a failover on a real cluster: three
// processes on loopback, a group of the sample application under real load,
// and the leader killed in the middle of it. What it prints was measured.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// Options of a demo.
type Options struct {
	// Binary is the paceline executable that the nodes run.
	Binary string
	// Dir is where the nodes keep their data; empty for a temporary one that
	// is removed at the end.
	Dir string
	// Page is the file for the page of the backtest; empty for a temporary one, which stays.
	Page string
	Out  io.Writer
	// ServeUI, if set, begins to serve the cluster's web UI and the story's routes to one viewer.
	// The story then waits for that viewer's buttons.
	ServeUI func(*client.Client, *http.ServeMux) error
}

// limit bounds a whole demo.
const limit = 4 * time.Minute

const (
	groupName   = "web"
	canaryGroup = "shop" // also the host that its visitors ask for
)

// story is one run.
type story struct {
	out   io.Writer
	page  string
	fleet *fleet
	began time.Time
	facts []string
	loads []*load // of the group "web"

	paying *paying // of the group "bank"; nil before it exists

	chapters int // begun so far

	timeout *time.Timer // ends a story that is stuck
	stage   stage
	serveUI func(*client.Client, *http.ServeMux) error
	watched bool // the stage is being served
}

// Run plays the failover, and returns an error if anything in it did not happen.
func Run(ctx context.Context, o Options) error { return run(ctx, o, limit, (*story).play) }

// RunShards plays the story of a keyspace whose nodes come and go, as [Run] does its own.
func RunShards(ctx context.Context, o Options) error {
	return run(ctx, o, limit, (*story).playShards)
}

// RunLocks plays the story of a lock whose machine dies, here and with Redis, as [Run] does its own.
func RunLocks(ctx context.Context, o Options) error { return run(ctx, o, limit, (*story).playLocks) }

func run(ctx context.Context, o Options, limit time.Duration, play func(*story, context.Context) error) (err error) {
	playing, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.AfterFunc(limit, func() { cancel(context.DeadlineExceeded) })
	defer timeout.Stop()
	dir := o.Dir
	if dir == "" {
		if dir, err = os.MkdirTemp("", "paceline-demo-"); err != nil {
			return err
		}
		_ = os.Chmod(dir, 0o711) // the instances' user passes through it
		defer func() {
			if err == nil {
				_ = os.RemoveAll(dir)
			}
		}()
	}
	f, err := newFleet(o.Binary, dir, cancel)
	if err != nil {
		return err
	}
	s := &story{out: o.Out, page: o.Page, fleet: f, began: time.Now(), timeout: timeout, serveUI: o.ServeUI}
	defer func() { err = errors.Join(err, s.cleanUp()) }()
	switch err = play(s, playing); {
	case s.watched && ctx.Err() != nil: // the viewer has seen enough
		return nil
	case err != nil:
		if cause := context.Cause(playing); errors.Is(cause, errExited) {
			err = cause // the step has only seen its effect
		}
		err = fmt.Errorf("%v\nthe nodes' logs are in %s", err, dir) // not wrapped, or the CLI would print only an error of the API
	default:
		s.summary()
	}
	s.linger(ctx, err)
	return err
}

func (s *story) play(ctx context.Context) error {
	return inOrder(ctx, s.playFailover, s.deploy, s.shrink, s.closeBank, s.backtest)
}

// playFailover is the part of the story that processes and containers share.
func (s *story) playFailover(ctx context.Context) error {
	killed := &outage{story: s, fault: crash}
	return inOrder(ctx, s.form, s.openUI, s.declare, s.openBank, s.grow,
		s.waitForButton("Kill the leader", "The demo records the group, the shard map, the sessions and the bank, and starts 100 writes per second. Then the leader is killed with SIGKILL, with no chance to hand over."), killed.begin,
		s.waitForButton("Continue", "Next: more load, the dead node comes back, and three deploys, two of them bad."),
		s.carryOn, killed.end)
}

func inOrder(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// say prints one line of the story with the time since its beginning.
func (s *story) say(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	fmt.Fprintf(s.out, "%6.1fs  %s\n", time.Since(s.began).Seconds(), line)
	s.stage.editStep(func(st *step) { st.Lines = append(st.Lines, line) })
}

func (s *story) fact(format string, args ...any) {
	s.facts = append(s.facts, fmt.Sprintf(format, args...))
}

func (s *story) heading(text string) {
	fmt.Fprintf(s.out, "\n%s\n", text)
	s.stage.edit(func(sc *scene) { sc.Steps = append(sc.Steps, step{Title: text}) })
}

// chapter prints a heading with the next number.
func (s *story) chapter(title string) {
	s.chapters++
	s.heading(fmt.Sprintf("%d. %s", s.chapters, title))
}

// form starts three nodes at once.
func (s *story) form(ctx context.Context) error {
	s.chapter("Start three nodes at the same time, with the same configuration")
	at := time.Now()
	if err := s.fleet.startAll(); err != nil {
		return err
	}
	st, err := s.fleet.leader(ctx, "")
	if err != nil {
		return err
	}
	took := time.Since(at)
	s.say("%s is the leader in term %d, %s after the nodes were started", st.Leader, st.Term, round(took))
	s.fact("start to leader            %s", round(took))
	return s.allReady(ctx)
}

// allReady waits until every node is registered.
func (s *story) allReady(ctx context.Context) error {
	return s.until(ctx, "all nodes to be ready", func() (bool, error) {
		nodes, err := s.fleet.client.ListNodes(ctx)
		if err != nil {
			return false, err
		}
		ready := 0
		for _, n := range nodes.Items {
			if n.State == fsm.NodeStateReady {
				ready++
			}
		}
		return ready == nodeCount, nil
	})
}

// declare applies a template, a group with the default set of policies, and a keyspace.
func (s *story) declare(ctx context.Context) error {
	s.chapter(fmt.Sprintf("Create a group of 2 to 7 instances with sticky sessions and --scale-on requests=10, and a keyspace of %d shards", failoverShards))
	if err := s.declareGroup(ctx, 0.2, 7, fsm.Stickiness{Strategy: fsm.StickyTable}); err != nil {
		return err
	}
	return s.writeKeys(ctx, fsm.Keyspace{Name: keyspaceName, Shards: failoverShards}, failoverKeys)
}

// declareGroup creates the group, whose instances reserve so many cores, and waits for the first two.
func (s *story) declareGroup(ctx context.Context, cpu float64, maxSize int, stickiness fsm.Stickiness) error {
	c := s.fleet.client
	at := time.Now()
	_, err := c.PutTemplate(ctx, fsm.Template{
		Name: groupName, Driver: "process", Command: fsm.SampleCommand, PricePerHour: 0.07,
		Resources:   fsm.Resources{CPU: cpu, MemoryMiB: 64},
		HealthCheck: sampleCheck(),
		// A second in which draining sessions move before the process is told to end.
		Stop: &fsm.Stop{Grace: fsm.Duration(time.Second), Timeout: fsm.Duration(3 * time.Second)},
	})
	if err != nil {
		return err
	}
	if _, err := c.PutGroup(ctx, fsm.Group{
		Name: groupName, Template: groupName, MinSize: 2, MaxSize: maxSize, Desired: 2,
		Service: &fsm.Service{Stickiness: stickiness},
		Scaling: fsm.Scaling{Shrink: fsm.Restraint{Window: new(fsm.Duration(4 * time.Second))}}, // nobody watches for ten minutes
	}, client.ScaleOn("requests=10")); err != nil {
		return err
	}
	st, err := s.size(ctx, func(st *client.GroupStatus) bool { return st.Healthy == 2 }, "2 healthy instances")
	if err != nil {
		return err
	}
	s.say("%d instances healthy %s after the group was created, on %s", st.Healthy, round(time.Since(at)), places(st))
	return nil
}

// sampleCheck is a health check that a busy machine does not fail.
func sampleCheck() *fsm.HealthCheck {
	return &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: "/healthz", Interval: fsm.Duration(time.Second), Timeout: fsm.Duration(2 * time.Second), Fall: 5}
}

// addLoad drives requests at the group that burn so much of a core.
func (s *story) addLoad(ctx context.Context, perSecond int) {
	s.loads = append(s.loads, startLoad(ctx, s.fleet.proxies(), groupName, perSecond, workMs))
}

// workMs is the CPU time that one request of the load takes.
const workMs = 15

// grow drives load until the autoscaler has doubled the group.
func (s *story) grow(ctx context.Context) error {
	s.chapter("Send 30 requests/s to instances that handle 10 each: the group scales out")
	s.addLoad(ctx, 30)
	at := time.Now()
	st, err := s.growTo(ctx, 4, "4 healthy instances under load")
	if err != nil {
		return err
	}
	s.say("%d instances healthy %s after the load began, on %s", st.Healthy, round(time.Since(at)), places(st))
	s.fact("load to doubled size       %s", round(time.Since(at)))
	return s.why(ctx)
}

// growTo waits until the group has a number of healthy instances. Sessions stay where they are, and a group with an idle
// instance does not grow, so new users come after each step that falls short.
func (s *story) growTo(ctx context.Context, want int, what string) (*client.GroupStatus, error) {
	st, err := s.size(ctx, func(*client.GroupStatus) bool { return true }, what)
	for err == nil && st.Healthy < want {
		before := st.Healthy
		st, err = s.size(ctx, func(st *client.GroupStatus) bool { return st.Healthy >= max(before+1, min(st.Desired, want)) }, what)
		if err == nil && st.Healthy < want {
			s.say("new users add 5 requests/s, and their sessions go to the new instance")
			s.addLoad(ctx, 5)
		}
	}
	return st, err
}

// carryOn adds load, so that the new leader has to scale as well.
func (s *story) carryOn(ctx context.Context) error {
	s.chapter("Add more load: the new leader keeps scaling with one node down")
	s.addLoad(ctx, 30)
	st, err := s.growTo(ctx, 7, "7 healthy instances under more load")
	if err != nil {
		return err
	}
	s.say("%d instances healthy, on %s", st.Healthy, places(st))
	return s.why(ctx)
}

// caughtUp compares the node's own state with the leader's.
func (s *story) caughtUp(ctx context.Context, a *agent) error {
	own, err := client.New(client.Config{Endpoints: []string{a.api}})
	if err != nil {
		return err
	}
	defer own.Close()
	return s.until(ctx, a.name+" to catch up", func() (bool, error) {
		all, err := s.fleet.client.Cluster(ctx)
		if err != nil {
			return false, err
		}
		st, err := own.Cluster(ctx)
		if err != nil {
			return false, nil //nolint:nilerr // it is still starting
		}
		ready, err := own.Ready(ctx)
		return err == nil && ready.Ready && st.Index >= all.Index && st.Leader == all.Leader, nil
	})
}

// shrink waits until the quiet group is at its least size again.
func (s *story) shrink(ctx context.Context) error {
	s.chapter("Stop the load: the group scales in")
	var sent, failed, retried int64
	for _, l := range s.loads {
		l.end()
		sent, failed, retried = sent+l.sent.Load(), failed+l.failed.Load(), retried+l.retried.Load()
	}
	s.fact("requests through 3 proxies %d, %d failed, %d retried on another node", sent, failed, retried)
	if failed > 0 {
		return fmt.Errorf("%d of %d requests failed", failed, sent)
	}
	at := time.Now()
	st, err := s.size(ctx, func(st *client.GroupStatus) bool { return st.Desired == 2 && st.Current == 2 && st.Healthy == 2 }, "the group to shrink")
	if err != nil {
		return err
	}
	s.say("back to %d instances %s later, on %s", st.Healthy, round(time.Since(at)), places(st))
	return s.why(ctx)
}

func (s *story) summary() {
	s.heading("Summary")
	for _, f := range s.facts {
		fmt.Fprintf(s.out, "  %s\n", f)
	}
	fmt.Fprintf(s.out, "  total time                 %s\n", round(time.Since(s.began)))
}

// cleanUp ends the groups, then the nodes, so that nothing is left running.
func (s *story) cleanUp() error {
	for _, l := range s.loads {
		l.end()
	}
	if s.paying != nil {
		s.paying.end()
	}
	if p := s.fleet.project; p != nil {
		s.fleet.stopAll()
		return p.remove()
	}

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	pids := s.instancePIDs(ctx)
	if len(pids) > 0 {
		_ = s.until(ctx, "the groups to be deleted", func() (bool, error) {
			left, err := s.fleet.client.ListGroups(ctx)
			if err != nil {
				return false, err
			}
			for _, g := range left.Items {
				if !g.Deleting {
					_, _ = s.fleet.client.DeleteGroup(ctx, g.Name) // or in the next round
				}
			}
			return len(left.Items) == 0, nil
		})
	}
	s.fleet.stopAll()
	endLeftovers(pids)
	return nil
}

func (s *story) instancePIDs(ctx context.Context) []int {
	var pids []int
	if list, err := s.fleet.client.ListInstances(ctx); err == nil {
		for _, i := range list.Items {
			if i.PID > 0 {
				pids = append(pids, i.PID)
			}
		}
	}
	return pids
}

// endLeftovers kills instances that outlived their nodes. A pid is checked
// against the instance's environment first: it may belong to somebody else by
// now.
func endLeftovers(pids []int) {
	for _, pid := range pids {
		env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
		isOf := func(group string) bool { return strings.Contains(string(env), "PACELINE_GROUP="+group) }
		if err != nil || !slices.ContainsFunc([]string{groupName, canaryGroup, bankGroup}, isOf) {
			continue
		}
		if p, err := os.FindProcess(pid); err == nil {
			_ = p.Kill()
		}
	}
}

// size waits until the group's status satisfies ok, and prints it when it
// changes.
func (s *story) size(ctx context.Context, ok func(*client.GroupStatus) bool, what string) (*client.GroupStatus, error) {
	var last string
	var got *client.GroupStatus
	err := s.until(ctx, what, func() (bool, error) {
		st, err := s.fleet.client.GroupStatus(ctx, groupName)
		if err != nil {
			return false, err
		}
		line := fmt.Sprintf("desired %d, running %d, healthy %d", st.Desired, st.Running, st.Healthy)
		if line != last && !ok(st) {
			s.say("%s", line)
		}
		last, got = line, st
		return ok(st), nil
	})
	return got, err
}

// until asks ten times a second whether something has happened.
func (s *story) until(ctx context.Context, what string, ok func() (bool, error)) error {
	var last error
	for {
		done, err := ok()
		if done {
			return nil
		}
		last = err
		if !async.Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("gave up waiting for %s: %w", what, errors.Join(last, context.Cause(ctx)))
		}
	}
}

func onNode(st *client.GroupStatus, node string) bool {
	return slices.ContainsFunc(st.Instances, func(i fsm.Instance) bool { return i.Node == node && !i.State.Terminal() })
}

// places counts the healthy instances of each node.
func places(st *client.GroupStatus) string {
	count := map[string]int{}
	for _, i := range st.Instances {
		if i.State == fsm.Running {
			count[i.Node]++
		}
	}
	return perNode(count)
}

// perNode formats counts by node: "n1×2 n2×1".
func perNode(count map[string]int) string {
	var parts []string
	for _, node := range slices.Sorted(maps.Keys(count)) {
		parts = append(parts, fmt.Sprintf("%s×%d", node, count[node]))
	}
	return strings.Join(parts, " ")
}

func round(d time.Duration) time.Duration {
	switch {
	case d > 10*time.Second:
		return d.Round(100 * time.Millisecond)
	case d > time.Second:
		return d.Round(10 * time.Millisecond)
	}
	return d.Round(time.Millisecond)
}
