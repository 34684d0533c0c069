package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	trafficCommand = "/is-primary"
	catchUpCommand = "/has-caught-up"
	// memberBake is shorter than catchUpTime, so that the catch-up check decides after a start, and the bake after an illness.
	memberBake  = 3 * time.Second
	catchUpTime = 5 * time.Second
)

// memberGroups returns the members of the simulated set.
func memberGroups() (list []fsm.Group) {
	for _, name := range []string{"shop-db1", "shop-db2", "shop-db3"} {
		list = append(list, fsm.Group{
			Name: name, Template: name, MinSize: 1, MaxSize: 1, Desired: 1, Project: "shop", Set: "db",
			Update: fsm.Update{Bake: new(fsm.Duration(memberBake))},
		})
	}
	return list
}

func isMember(group string) bool {
	return slices.ContainsFunc(memberGroups(), func(g fsm.Group) bool { return g.Name == group })
}

// database is what the members really do, whatever the state says.
type database struct {
	mu sync.Mutex
	// startedAt has each instance of a member, and cutAt those that a power failure has ended.
	startedAt, cutAt map[string]time.Time
	primary          string
	primaryOn        *machine
}

// launch notes the start of an instance.
func (d *database) launch(s driver.Spec) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if isMember(s.Group) {
		d.startedAt[s.ID] = time.Now()
	}
}

// cutPower notes the end of a machine's instances.
func (d *database) cutPower(m *machine) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, st := range m.runningInstances() {
		d.cutAt[st.ID] = time.Now()
	}
}

// wasCutBefore reports whether a power failure ended an instance before a time.
func (d *database) wasCutBefore(id string, t time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	at, wasCut := d.cutAt[id]
	return wasCut && at.Before(t)
}

// check is the traffic check and the catch-up check. The first member that asks when the primary has ended succeeds it.
func (d *database) check(m *machine, id, command string) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if time.Since(d.startedAt[id]) < catchUpTime {
		return errors.New("it is replaying its log")
	}

	isPrimary := func(st driver.Status) bool { return st.ID == d.primary }
	if d.primaryOn == nil || !slices.ContainsFunc(d.primaryOn.runningInstances(), isPrimary) {
		d.primary, d.primaryOn = id, m
	}
	if (command == trafficCommand) != (id == d.primary) {
		return errors.New("it has the other role")
	}
	return nil
}

// deploySet returns the command that gives all members a new version, and creates them if need be.
func (w *World) deploySet(kind string) fsm.Command {
	exec := func(command string) *fsm.HealthCheck {
		return &fsm.HealthCheck{Type: fsm.CheckExec, Command: []string{command}, Interval: fsm.Duration(time.Second), Timeout: fsm.Duration(200 * time.Millisecond)}
	}

	var apply fsm.ApplyDescriptions
	for _, g := range memberGroups() {
		apply.Groups = append(apply.Groups, fsm.PutGroup{Group: g})
		apply.Templates = append(apply.Templates, fsm.PutTemplate{Template: fsm.Template{
			Name: g.Name, Driver: driverName, Command: fsm.SampleCommand, Args: []string{kind, time.Since(w.began).String()},
			Stop: &fsm.Stop{Timeout: fsm.Duration(2 * time.Second)}, Volumes: []fsm.VolumeMount{{Name: volumeName}},
			HealthCheck: exec("/bin/true"), TrafficCheck: exec(trafficCommand), CatchUpCheck: exec(catchUpCommand),
		}})
	}
	return apply
}

// requestForSet proposes a user's command. Many are refused, such as a move to the node of another member.
func (w *World) requestForSet(ctx context.Context, c fsm.Command) {
	err := w.proposeUntilApplied(ctx, fmt.Sprintf("set-%s-%d", c.Name(), rand.Uint64()), c)
	w.log.add("set", fmt.Sprintf("%s: %v", c.Name(), err))
}

// setOperator is the user of the set, and the source of the faults that aim at its nodes.
type setOperator struct {
	w      *World
	rng    *rand.Rand
	faults sync.WaitGroup
}

// operateSet creates the set, and then takes all steps in random order, again and again, until the load is over.
func (w *World) operateSet(ctx context.Context) {
	o := &setOperator{w: w, rng: w.newRand(6)}
	defer o.faults.Wait()

	steps := []func(context.Context){o.deploy, o.deployBroken, o.restart, o.drain, o.drain, o.move, o.cutPower}
	o.deploy(ctx)
	for ctx.Err() == nil {
		o.rng.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
		for _, step := range steps {
			if pause(ctx, o.upTo(30*time.Second)) != nil {
				return
			}
			step(ctx)
		}
	}
}

func (o *setOperator) upTo(d time.Duration) time.Duration {
	return time.Duration(o.rng.Int64N(int64(d)))
}

func (o *setOperator) anyMember() string {
	return memberGroups()[o.rng.IntN(len(memberGroups()))].Name
}

func (o *setOperator) deploy(ctx context.Context) { o.w.requestForSet(ctx, o.w.deploySet("good")) }

func (o *setOperator) deployBroken(ctx context.Context) {
	if !slices.ContainsFunc(memberGroups(), func(g fsm.Group) bool { return !o.w.hasGoodVersion(g.Name) }) {
		o.w.requestForSet(ctx, o.w.deploySet(brokenVersion))
	}
}

// restart restarts the members that have no rollout. A restart during one would try its version again.
func (o *setOperator) restart(ctx context.Context) {
	for _, g := range memberGroups() {
		if o.w.committedState().ActiveRollout(g.Name) == nil {
			o.w.requestForSet(ctx, fsm.RestartGroup{Group: g.Name})
		}
	}
}

// drain drains the node of a member for a while.
func (o *setOperator) drain(ctx context.Context) {
	node, lasts := o.w.checker.state().VolumeNode(o.anyMember()), o.upTo(25*time.Second)
	o.faults.Go(func() {
		o.w.requestForSet(ctx, fsm.DrainNode{Node: node, Drain: true})
		_ = pause(ctx, lasts)
		o.w.requestForSet(ctx, fsm.DrainNode{Node: node})
	})
}

func (o *setOperator) move(ctx context.Context) {
	s := o.w.checker.state()
	if g, exists := s.Groups.Get(o.anyMember()); exists {
		o.w.requestForSet(ctx, fsm.MoveVolumes{Group: g.Name, To: s.FreeNodeFor(g)})
	}
}

// cutPower deploys while a member's machine is off. When its node returns, its row still reads healthy.
func (o *setOperator) cutPower(ctx context.Context) {
	node := o.w.checker.state().VolumeNode(o.anyMember())
	o.faults.Go(func() { o.w.injectFaults(ctx, []Fault{{Kind: PowerNode, Node: node, For: 15 * time.Second}}) })
	o.deploy(ctx)
}

// attendSet does, after the load, what the product leaves to a user: it replaces a version that has failed and was not rolled
// back, and cancels a failed move.
func (w *World) attendSet(ctx context.Context) {
	if !w.opt.Sets {
		return
	}

	s := w.checker.state()
	for _, g := range memberGroups() {
		if r := s.LastRollout(g.Name); r == nil || r.State == fsm.RolloutFailed {
			w.requestForSet(ctx, w.deploySet("good"))
			return
		}
		if vs := s.AttachedVolumes(g.Name); vs.Move != nil && vs.Move.Phase == fsm.MoveFailed {
			w.requestForSet(ctx, fsm.CancelVolumeMove{Group: g.Name})
		}
	}
}
