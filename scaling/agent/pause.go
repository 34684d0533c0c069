package agent

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// pauses are those of the groups whose volumes an instance mounts. The zero value is for one that is never paused.
type pauses struct {
	volumes Volumes
	groups  []string
}

func (a *Agent) pausesOf(group string, t *fsm.Template) pauses {
	if a.cfg.Volumes == nil || len(t.Volumes) == 0 {
		return pauses{}
	}
	return pauses{volumes: a.cfg.Volumes, groups: append(t.VolumeOwners(), group)}
}

// prevent waits for the end of a pause, and holds off the next until release is called. It gives up when ctx ends.
func (p pauses) prevent(ctx context.Context) (paused time.Duration, release func()) {
	var releases []func()
	for _, group := range p.groups {
		if ofGroup, release, err := p.volumes.PreventPause(ctx, group); err == nil {
			paused += ofGroup
			releases = append(releases, release)
		}
	}

	return paused, func() {
		for _, release := range releases {
			release()
		}
	}
}

// now waits for the end of a pause, and returns the time of a clock that stands still during pauses.
func (p pauses) now(ctx context.Context) time.Time {
	paused, release := p.prevent(ctx)
	defer release()
	return time.Now().Add(-paused)
}

// until returns what is left until a time of that clock.
func (p pauses) until(ctx context.Context, t time.Time) time.Duration { return t.Sub(p.now(ctx)) }
