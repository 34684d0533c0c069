package agent

import (
	"context"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// Artifacts brings uploaded programs to this node.
type Artifacts interface {
	// Dir returns the directory with the files of an artifact.
	Dir(ctx context.Context, digest string) (string, error)
}

// fetchAndLaunch launches the instance once its artifact is here, its links are open and its volumes are free. No wait takes a place
// among the launches. Only a container's launch is cancelled: it may pull for minutes, and leaves nothing behind.
func (w *worker) fetchAndLaunch(ctx context.Context) (_ driver.Status, err error) {
	t := w.template()
	if t.Artifact != "" {
		if w.artifactDir, err = w.fetch(ctx, t.Artifact); err != nil {
			return driver.Status{}, err
		}
	}

	if len(t.Files) > 0 {
		w.binds, err = w.whileWanted(ctx, func(ctx context.Context) ([]driver.Bind, error) { return w.agent.fetchFiles(ctx, t) })
		if err != nil {
			return driver.Status{}, err
		}
	}

	if len(t.Links) > 0 || w.hasDurableKeys(t) {
		w.linkVariables, err = w.whileWanted(ctx, func(ctx context.Context) (map[string]string, error) { return w.awaitLinks(ctx, t) })
		if err != nil {
			return driver.Status{}, err
		}
	}

	if len(t.Volumes) > 0 {
		release, err := w.whileWanted(ctx, func(ctx context.Context) (func(), error) { return w.acquireVolumes(ctx, t) })
		if err != nil {
			return driver.Status{}, err
		}
		defer release()

		if err := w.fetchSeeds(ctx, t); err != nil {
			return driver.Status{}, err
		}
	}

	if t.Driver == fsm.DriverDocker {
		return w.whileWanted(ctx, w.launch)
	}
	return w.launch(ctx)
}

// fetch returns the directory of an artifact, unless the instance is given up first.
func (w *worker) fetch(ctx context.Context, digest string) (string, error) {
	return w.whileWanted(ctx, func(ctx context.Context) (string, error) { return w.agent.artifactDir(ctx, digest) })
}

func (a *Agent) artifactDir(ctx context.Context, digest string) (string, error) {
	if a.cfg.Artifacts == nil {
		return "", fsm.Errorf(fsm.Unavailable, "node", a.cfg.Node, "does not store artifacts")
	}
	return a.cfg.Artifacts.Dir(ctx, digest)
}

// isRedated reports whether a change gives an artifact's files another date.
func isRedated(c fsm.Change) bool {
	if c.Table != fsm.TableArtifacts {
		return false
	}

	old, _ := c.Old().(*fsm.Artifact)
	next, _ := c.New().(*fsm.Artifact)
	return old != nil && next != nil && !next.DatedAt.Equal(old.DatedAt)
}

// dateFiles passes the date of the instance's artifact to a driver that may have copied it. A failure ends no instance.
func (w *worker) dateFiles(ctx context.Context) {
	dater, canDate := w.driver.(driver.FileDater)
	if !canDate {
		return
	}

	a, exists := w.agent.cfg.Cluster.State().Artifacts.Get(w.template().Artifact)
	if !exists || a.DatedAt.IsZero() {
		return
	}
	if err := dater.DateFiles(ctx, w.id, a.DatedAt); err != nil && ctx.Err() == nil {
		w.agent.log.Warn("cannot date an instance's files, so browsers may keep those of another version", "instance", w.id, "err", err)
	}
}

// whileWanted cancels a step when the instance is given up. A step that succeeds anyway counts, so that its container is stopped.
func (w *worker) whileWanted[T any](ctx context.Context, step func(context.Context) (T, error)) (result T, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer cancel()
		result, err = step(ctx)
	})
	for w.wanted() && ctx.Err() == nil {
		select {
		case <-w.wake:
		case <-ctx.Done():
		}
	}
	cancel()
	wg.Wait()
	if err != nil && !w.wanted() {
		err = errNotWanted
	}
	return result, err
}
