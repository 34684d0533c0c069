package sim

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	fleetGroups   = 10
	fleetFounders = 3
	// fleetPhaseLimit is the virtual time that one phase may take.
	fleetPhaseLimit = 10 * time.Minute
	fleetIdleTime   = 5 * time.Second
)

// FleetOptions configures a run of [RunFleet].
type FleetOptions struct {
	// Nodes are spread over three zones, and Instances over ten groups.
	Nodes, Instances int
	// Done is called after each phase.
	Done    func(FleetPhase)
	Verbose func(line string)
}

// FleetPhase is what one phase of [RunFleet] has cost.
type FleetPhase struct {
	Name    string
	Virtual time.Duration
	// Entries and Terms are how far the log's index and the term have advanced.
	Entries, Terms uint64
	// StateBytes is the size of a snapshot afterwards.
	StateBytes int
}

// largeFleet is a cluster whose nodes have the product's default timers.
type largeFleet struct {
	w   *World
	opt FleetOptions
}

// RunFleet measures a large cluster, inside a bubble like [Run]. It checks the nodes' logs against each other, that no
// instance is launched twice, and at the end that all states are equal and match what runs. It does not check each entry.
func RunFleet(o FleetOptions) *Report {
	w := newWorld(Options{Seed: 1, Nodes: fleetFounders, Verbose: o.Verbose})
	defer os.RemoveAll(w.dir) //nolint:errcheck // it is a temporary one
	w.customize = func(_ *machine, cfg *config.Config, env *node.Environment) {
		cfg.EvaluationInterval = config.Config{}.WithDefaults().EvaluationInterval
		env.Timing, env.AuditDir = nil, ""
	}
	for range o.Nodes {
		w.addMachine(false)
	}
	w.netFaults.apply()

	ctx, cancel := context.WithCancel(context.Background())
	if err := (&largeFleet{w: w, opt: o}).run(ctx); err != nil {
		w.violate("liveness", "%v", err)
	}
	cancel()

	for _, m := range w.allMachines() {
		m.crash(false)
	}
	w.supervisors.Wait()
	w.checkLeaks()
	return w.report(nil)
}

func (f *largeFleet) run(ctx context.Context) error {
	for _, phase := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"all nodes join", f.join},
		{"all instances are placed and healthy", f.place},
		{"idle", func(ctx context.Context) error { return pause(ctx, fleetIdleTime) }},
		{"leader killed, until the next write", f.loseLeader},
		{"rollout of a tenth of the instances", f.rollOut},
		{"zone lost, until all are replaced", f.loseZone},
	} {
		began, before := time.Now(), f.state()
		limited, cancel := context.WithTimeout(ctx, fleetPhaseLimit)
		err := phase.run(limited)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}

		var snapshot bytes.Buffer
		after := f.state()
		if err := after.WriteSnapshot(&snapshot); err != nil {
			return err
		}
		f.opt.Done(FleetPhase{
			Name: phase.name, Virtual: time.Since(began), Entries: after.Index() - before.Index(), Terms: after.Term() - before.Term(),
			StateBytes: snapshot.Len(),
		})
	}
	return f.awaitAgreement(ctx)
}

// state returns the newest state that a running node has.
func (f *largeFleet) state() *fsm.State {
	newest := fsm.NewState()
	for _, m := range f.w.liveMachines() {
		if s := m.stateOrEmpty(); s.Index() > newest.Index() {
			newest = s
		}
	}
	return newest
}

func (f *largeFleet) await(ctx context.Context, holds func(*fsm.State) bool) error {
	for !holds(f.state()) {
		if err := pause(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

func (f *largeFleet) join(ctx context.Context) error {
	f.w.startAll(ctx)
	return f.await(ctx, func(s *fsm.State) bool { return countReadyNodes(s) == f.opt.Nodes && s.Level() == fsm.NewestLevel })
}

func countReadyNodes(s *fsm.State) (ready int) {
	for _, n := range s.Nodes.All() {
		if n.State == fsm.NodeStateReady {
			ready++
		}
	}
	return ready
}

// deploy gives a group a template of its own. A rollout replaces a quarter of the instances at a time, with a short bake time.
func (f *largeFleet) deploy(ctx context.Context, k int, release string) error {
	name, size := fmt.Sprintf("g%d", k), f.opt.Instances/fleetGroups
	template := fsm.Template{
		Name: name, Driver: driverName, Command: fsm.SampleCommand, Args: []string{release}, Resources: fsm.Resources{CPU: 0.1, MemoryMiB: 64},
	}
	update := fsm.Update{MaxSurge: new(max(1, size/4)), Bake: new(fsm.Duration(time.Second))}
	group := fsm.Group{Name: name, Template: name, MaxSize: size, Desired: size, Update: update}

	for _, c := range []fsm.Command{fsm.PutTemplate{Template: template}, fsm.PutGroup{Group: group}} {
		if err := f.w.proposeUntilApplied(ctx, c.Name()+name+release, c); err != nil {
			return err
		}
	}
	return nil
}

// isWhole reports whether each group has just its desired instances, healthy and of its version.
func isWhole(s *fsm.State) bool {
	for name, g := range s.Groups.All() {
		serving := 0
		for _, i := range s.InstancesOf(name) {
			switch {
			case i.State.Terminal():
			case i.State != fsm.Running || i.Health != fsm.Healthy || i.Release() != g.Release():
				return false
			default:
				serving++
			}
		}
		if serving != g.Desired {
			return false
		}
	}
	return s.Groups.Len() == fleetGroups
}

func (f *largeFleet) place(ctx context.Context) error {
	for k := range fleetGroups {
		if err := f.deploy(ctx, k, "v1"); err != nil {
			return err
		}
	}
	return f.await(ctx, isWhole)
}

func (f *largeFleet) rollOut(ctx context.Context) error {
	if err := f.deploy(ctx, 0, "v2"); err != nil {
		return err
	}
	return f.await(ctx, func(s *fsm.State) bool {
		g, _ := s.Groups.Get("g0")
		return g.Version == 2 && isWhole(s)
	})
}

func (f *largeFleet) loseLeader(ctx context.Context) error {
	leader := f.w.leader()
	if leader == nil {
		return fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader")
	}

	leader.crash(false)
	defer leader.start(context.WithoutCancel(ctx))
	return f.w.proposeUntilApplied(ctx, "after-failover", putLabel("after-failover", 1))
}

// loseZone cuts the power of a zone that the leader is not in.
func (f *largeFleet) loseZone(ctx context.Context) error {
	leader := f.w.leader()
	if leader == nil {
		return fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader")
	}

	for _, m := range f.w.allMachines() {
		if m.num%3 == (leader.num+1)%3 {
			m.setRetired(true)
			m.crash(true)
		}
	}
	left := len(f.w.remaining())
	return f.await(ctx, func(s *fsm.State) bool { return countReadyNodes(s) == left && isWhole(s) })
}

// awaitAgreement waits until the nodes have equal states that match what runs.
func (f *largeFleet) awaitAgreement(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	var why []string
	say := func(format string, args ...any) { why = append(why, fmt.Sprintf(format, args...)) }
	for pause(ctx, convergeEvery) == nil {
		why = nil
		if _, s := agreedState(f.w.remaining(), say); s != nil {
			f.w.notConvergedDrivers(s, say)
		}
		if len(why) == 0 {
			return nil
		}
	}
	return fmt.Errorf("the nodes do not agree: %q", why[:min(len(why), maxViolations)])
}
