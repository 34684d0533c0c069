package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// volumeQuietTime is how long a launch waits for its volumes without reporting why: a new one is created within moments.
const volumeQuietTime = time.Second

// Volumes are the directories of this node that outlive instances.
type Volumes interface {
	// Reconcile has them compared with the newest state. It must not block.
	Reconcile()
	// Acquire waits until an instance or a run may be launched on the volumes of its template, and calls waiting with each
	// obstacle. Nothing else is launched on them until release is called. An error fails the launch.
	Acquire(ctx context.Context, id string, t *fsm.Template, waiting func(error)) (mounts driver.Mounts, release func(), err error)
	// PreventPause waits until a group is not paused, and keeps it so until release is called. paused is the
	// length of all of its pauses so far.
	PreventPause(ctx context.Context, group string) (paused time.Duration, release func(), err error)
}

// reconcileVolumes tells the node's volumes that the state may have changed.
func (a *Agent) reconcileVolumes() {
	if a.cfg.Volumes != nil {
		a.cfg.Volumes.Reconcile()
	}
}

// concernsVolumes reports whether a change may alter what a node does with volumes, or what is in them.
func (a *Agent) concernsVolumes(s *fsm.State, c fsm.Change) bool {
	switch c.Table {
	case fsm.TableVolumeSets:
		return true
	case fsm.TableGroups:
		g, _ := c.New().(*fsm.Group)
		return s.VolumeSets.Has(c.Key) || (g != nil && s.NeedsVolumes(g))
	case fsm.TableInstances:
		row, _ := c.New().(*fsm.Instance)
		return row != nil && row.Node == a.cfg.Node && (s.VolumeSets.Has(row.Group) || s.UsesVolumes(row))
	case fsm.TableRuns:
		run, _ := c.New().(*fsm.Run)
		return run != nil && s.AwaitsWriteCheck(run.Group)
	}
	return false
}

// acquireVolumes waits at the gate of the template's volumes. The caller calls release once the driver's Start has returned.
func (w *worker) acquireVolumes(ctx context.Context, t *fsm.Template) (release func(), err error) {
	_, isSupported := w.agent.drivers[t.Driver].(driver.VolumeDriver)
	if w.agent.cfg.Volumes == nil || !isSupported {
		return nil, fsm.Errorf(fsm.Unavailable, "node", w.agent.cfg.Node, "has no driver %s that supports volumes; they need Linux, without the portable driver", t.Driver)
	}

	began := time.Now()
	reported := ""
	w.mounts, release, err = w.agent.cfg.Volumes.Acquire(ctx, w.id, t, func(obstacle error) {
		reason := fmt.Sprintf("waiting for its volumes: %v", obstacle)
		if time.Since(began) >= volumeQuietTime && reason != reported && w.wanted() {
			reported = reason
			w.report(fsm.InstanceReport{State: fsm.Starting, Reason: reason})
		}
	})

	if err == nil && reported != "" { // an empty reason would leave the old one
		w.report(fsm.InstanceReport{State: fsm.Starting, Reason: "launching"})
	}
	return release, err
}

// usesVolumes reports whether the instance has volumes, so that no other one can take its traffic.
func (w *worker) usesVolumes() bool { return len(w.template().Volumes) > 0 }

// overtime is how long checks that time out extend the instance's grace. A restart on a starved machine would only repeat the
// recovery of its data. A new version gets none, because the group is down until it is rolled back.
func (w *worker) overtime() time.Duration {
	r := w.agent.cfg.Cluster.State().ActiveRollout(w.rowOrEmpty().Group)
	if !w.usesVolumes() || (r != nil && !r.IsFirst()) {
		return 0
	}
	return volumeOvertime
}

// rememberTemplate keeps a template for the stop of an instance whose row or version is gone by then, as after a restore.
// If it is gone already, a server on a volume is better served by its group's stop signal and timeout than by the defaults.
func (w *worker) rememberTemplate(group string) {
	s := w.agent.cfg.Cluster.State()
	row := w.rowOrEmpty()
	t, _ := s.TemplateAt(row.Template, row.Version) // nil if either is gone

	g, exists := s.Groups.Get(group)
	if t == nil && exists && (s.VolumeSets.Has(group) || s.NeedsVolumes(g)) {
		t, _ = s.TemplateAt(g.Template, g.Version)
	}
	w.knownTemplate.Store(t)
}

// Prefetch brings the artifact and the image of a release to this node, and fails if it is plain that the release cannot be launched here.
func (a *Agent) Prefetch(ctx context.Context, group string, r fsm.Release) error {
	t, err := a.cfg.Cluster.State().TemplateAt(r.Template, r.Version)
	if err != nil {
		return err
	}
	d, exists := a.drivers[t.Driver]
	if !exists {
		return fsm.Errorf(fsm.Unavailable, "driver", t.Driver, "is not available on node %s", a.cfg.Node)
	}

	spec := driver.SpecOf(&fsm.Instance{Group: group, Node: a.cfg.Node}, t)
	spec.KeepsImageVolumes = a.keepsImageVolumes(group, t)
	spec = a.withUsers(spec)
	if t.Artifact != "" {
		spec.ArtifactDir, err = a.artifactDir(ctx, t.Artifact)
		if err != nil {
			return err
		}
	}

	if spec.Binds, err = a.fetchFiles(ctx, t); err != nil {
		return err
	}

	prefetcher, canPrefetch := d.(driver.Prefetcher)
	if !canPrefetch {
		return nil
	}
	if err := a.addRegistryLogin(ctx, &spec, t); err != nil {
		return err
	}
	return prefetcher.Prefetch(ctx, spec)
}
