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

// fetchAndLaunch launches the instance once its artifact is here. A download takes no place
// among the launches.
func (w *worker) fetchAndLaunch(ctx context.Context) (_ driver.Status, err error) {
	if digest := w.template().Artifact; digest != "" {
		if w.artifactDir, err = w.fetch(ctx, digest); err != nil {
			return driver.Status{}, err
		}
	}
	return w.launch(ctx)
}

// fetch returns the directory of an artifact, unless the instance is given up first.
func (w *worker) fetch(ctx context.Context, digest string) (dir string, err error) {
	if w.agent.cfg.Artifacts == nil {
		return "", fsm.Errorf(fsm.Unavailable, "node", w.agent.cfg.Node, "keeps no artifacts")
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer cancel()
		dir, err = w.agent.cfg.Artifacts.Dir(ctx, digest)
	})
	for w.wanted() && ctx.Err() == nil {
		select {
		case <-w.wake:
		case <-ctx.Done():
		}
	}
	cancel()
	wg.Wait()
	if !w.wanted() {
		return "", errNotWanted
	}
	return dir, err
}
