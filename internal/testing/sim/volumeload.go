package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	volumeGroup   = "db"
	volumeName    = "data"
	backupCommand = "/backup"
	backupTime    = 5 * time.Second
	// holderOutage is long enough for a node to be declared down, and for a wrong successor to start.
	holderOutage = 30 * time.Second
)

func groupWithVolume() fsm.Group {
	return fsm.Group{Name: volumeGroup, Template: volumeGroup, MinSize: 1, MaxSize: 1, Desired: 1}
}

// deployWithVolume returns the command that gives the group a new version, and creates it if it is gone.
func (w *World) deployWithVolume(args ...string) fsm.Command {
	t := fsm.Template{
		Name: volumeGroup, Driver: driverName, Command: fsm.SampleCommand, Args: args,
		Labels:  map[string]string{"release": time.Since(w.began).String()},
		Stop:    &fsm.Stop{Timeout: fsm.Duration(2 * time.Second)},
		Volumes: []fsm.VolumeMount{{Name: volumeName}},
	}
	return fsm.Deploy{Template: &fsm.PutTemplate{Template: t}, Group: fsm.PutGroup{Group: groupWithVolume(), AdoptData: true}}
}

// requestForVolume proposes a user's command. Many are refused, as for a node that is down.
func (w *World) requestForVolume(ctx context.Context, c fsm.Command) {
	err := w.proposeUntilApplied(ctx, fmt.Sprintf("volume-%s-%d", c.Name(), time.Since(w.began)), c)
	w.log.add("volume", fmt.Sprintf("%s: %v", c.Name(), err))
}

// volumeOperator is the user of the group with the volume, and the source of the faults that aim at its nodes.
type volumeOperator struct {
	w      *World
	rng    *rand.Rand
	faults sync.WaitGroup
}

// operateVolume creates the group, and then takes all steps in random order, again and again, until the load is over.
func (w *World) operateVolume(ctx context.Context) {
	o := &volumeOperator{w: w, rng: w.newRand(5)}
	defer o.faults.Wait()

	steps := []func(context.Context){
		o.deploy, o.deployBroken, o.rollBack, o.restart, o.backUp, o.recreate,
		o.move, o.move, o.move, o.moveAndCancel, o.deleteCopies, o.loseHolder,
	}
	o.deploy(ctx)
	for ctx.Err() == nil {
		o.rng.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
		for _, step := range steps {
			o.disturb(ctx)
			if pause(ctx, o.upTo(15*time.Second)) != nil {
				return
			}
			step(ctx)
		}
	}
}

func (o *volumeOperator) upTo(d time.Duration) time.Duration {
	return time.Duration(o.rng.Int64N(int64(d)))
}

// volumes returns the newest committed row of the volume, or an empty one.
func (o *volumeOperator) volumes() *fsm.VolumeSet {
	vs, exists := o.w.checker.state().VolumeSets.Get(volumeGroup)
	if !exists {
		return &fsm.VolumeSet{}
	}
	return vs
}

func (o *volumeOperator) deploy(ctx context.Context) {
	o.w.requestForVolume(ctx, o.w.deployWithVolume())
}

func (o *volumeOperator) deployBroken(ctx context.Context) {
	if o.w.hasGoodVersion(volumeGroup) {
		o.w.requestForVolume(ctx, o.w.deployWithVolume(brokenVersion))
	}
}

func (o *volumeOperator) rollBack(ctx context.Context) {
	o.w.requestForVolume(ctx, fsm.RollBackGroup{Group: volumeGroup})
}

func (o *volumeOperator) restart(ctx context.Context) {
	o.w.requestForVolume(ctx, fsm.RestartGroup{Group: volumeGroup})
}

func (o *volumeOperator) backUp(ctx context.Context) {
	o.w.requestForVolume(ctx, fsm.StartRun{Group: volumeGroup, Command: []string{backupCommand}})
}

// recreate deletes the group, and creates it again at once if it is gone within some seconds.
func (o *volumeOperator) recreate(ctx context.Context) {
	o.w.requestForVolume(ctx, fsm.DeleteGroup{Group: volumeGroup})

	patience, cancel := context.WithTimeout(ctx, holderOutage)
	defer cancel()
	for pause(patience, checkEvery) == nil {
		if !o.w.checker.state().Groups.Has(volumeGroup) {
			o.deploy(ctx)
			return
		}
	}
}

// move begins a move to another machine, or resumes the one that has failed.
func (o *volumeOperator) move(ctx context.Context) {
	vs := o.volumes()
	others := slices.DeleteFunc(o.w.remaining(), func(m *machine) bool { return m.name == vs.Node })
	to := others[o.rng.IntN(len(others))].name
	if vs.Move != nil {
		to = vs.Move.To
	}
	o.w.requestForVolume(ctx, fsm.MoveVolumes{Group: volumeGroup, To: to})
}

func (o *volumeOperator) moveAndCancel(ctx context.Context) {
	o.move(ctx)
	_ = pause(ctx, o.upTo(3*time.Second))
	o.w.requestForVolume(ctx, fsm.CancelVolumeMove{Group: volumeGroup})
}

func (o *volumeOperator) deleteCopies(ctx context.Context) {
	copies := o.volumes().Copies
	if len(copies) > 0 {
		o.w.requestForVolume(ctx, fsm.DeleteVolume{Group: volumeGroup, Volume: volumeName, Copy: copies[0].Node})
	}
}

// loseHolder takes the volume's node away until it is down. Its instance goes on writing, unless the power fails.
func (o *volumeOperator) loseHolder(ctx context.Context) {
	o.inject(ctx, Fault{Node: o.volumes().Node, For: holderOutage})
	_ = pause(ctx, holderOutage/2)
}

// disturb hits every third step with a short fault of the volume's node, or of the target of its move.
func (o *volumeOperator) disturb(ctx context.Context) {
	if len(o.w.opt.Faults) == 0 || o.rng.IntN(3) != 0 {
		return
	}

	nodes := []string{o.volumes().Node}
	for _, m := range o.w.liveMachines() { // the checker may not have seen the move yet
		vs, exists := m.stateOrEmpty().VolumeSets.Get(volumeGroup)
		if exists && vs.Move != nil {
			nodes = []string{vs.Node, vs.Move.To}
		}
	}
	o.inject(ctx, Fault{Node: nodes[o.rng.IntN(len(nodes))], At: o.upTo(4 * time.Second), For: o.upTo(5 * time.Second)})
}

// inject gives a fault its kind, and does not wait for its end.
func (o *volumeOperator) inject(ctx context.Context, f Fault) {
	kinds := []FaultKind{KillNode, PowerNode, Isolate}
	f.Kind = kinds[o.rng.IntN(len(kinds))]
	o.faults.Go(func() { o.w.injectFaults(ctx, []Fault{f}) })
}

// attendVolume does, after the load, what the product leaves to a user: it creates the deleted group again,
// replaces a version that has failed and was not rolled back, and resumes a failed move.
func (w *World) attendVolume(ctx context.Context) {
	if !w.opt.Volumes {
		return
	}
	s := w.checker.state()

	r := s.LastRollout(volumeGroup)
	if !s.Groups.Has(volumeGroup) || (r != nil && r.State == fsm.RolloutFailed) {
		w.requestForVolume(ctx, w.deployWithVolume())
	}

	vs, exists := s.VolumeSets.Get(volumeGroup)
	if exists && vs.Move != nil && vs.Move.Phase == fsm.MoveFailed {
		w.requestForVolume(ctx, fsm.MoveVolumes{Group: volumeGroup, To: vs.Move.To})
	}
}
