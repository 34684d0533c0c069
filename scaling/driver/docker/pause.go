package docker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	containertypes "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/resumer"
)

// pause holds the containers that may write to some volumes.
type pause struct {
	driver  *Driver
	volumes []driver.Volume
	resumer *resumer.Resumer
	// asked are the containers that the engine was asked to pause. One that a user had paused is not among them.
	asked []pausedContainer
}

type pausedContainer struct {
	id string
	// own is nil if this driver has no record of the container.
	own *container
	// hasResponse says that the engine has responded to the request, and so will not obey it later.
	hasResponse bool
}

// PauseVolumeUsers pauses all containers that may write to some volumes of a group. They continue when resume is
// called, and otherwise at the deadline, whatever becomes of the node. resume fails unless they were paused all that time.
// The caller must start no instance on the volumes meanwhile.
func (d *Driver) PauseVolumeUsers(ctx context.Context, _ string, volumes []driver.Volume, deadline time.Time) (resume func() error, err error) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	p := &pause{driver: d, volumes: volumes}
	p.resumer, err = resumer.Start(ctx, deadline)
	if err != nil {
		return nil, err
	}

	paused, err := p.pauseAll(ctx)
	if err != nil {
		p.end()
		return nil, err
	}

	return sync.OnceValue(func() error {
		defer p.end()
		ctx, cancel := context.WithDeadline(d.life, deadline)
		defer cancel()

		// The engine unpauses a container that it sends a signal.
		still, err := p.listPaused(ctx)
		if err == nil && !slices.Equal(still, paused) {
			return errors.New("a container ended during the pause")
		}
		return err
	}), nil
}

func (p *pause) pauseAll(ctx context.Context) (paused []string, err error) {
	users, err := p.driver.containersOn(ctx, p.volumes)
	if err != nil {
		return nil, err
	}

	var refusal error
	for _, found := range users {
		if found.State != containertypes.StateRunning {
			continue
		}

		err := p.pauseOne(ctx, found)
		if isRefusal(err) { // it may have just ended
			refusal = err
		} else if err != nil {
			return nil, err
		}
	}

	paused, err = p.listPaused(ctx)
	if err != nil && refusal != nil {
		return nil, refusal
	}
	return paused, err
}

func isRefusal(err error) bool { return refusedAs(err, statusClasses...) }

func (p *pause) pauseOne(ctx context.Context, found containertypes.Summary) error {
	d := p.driver
	if err := p.resumer.AddContainer(d.cfg.Socket, found.ID); err != nil {
		return err
	}

	c := pausedContainer{id: found.ID, own: d.recordOf(found)}
	if c.own != nil {
		c.own.pauseMu.Lock()
		c.own.edit(func(r *record) { r.Paused = true })
	}

	err := d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerPause(ctx, found.ID, client.ContainerPauseOptions{})
		return err
	})
	c.hasResponse = err == nil || isRefusal(err)
	p.asked = append(p.asked, c)
	return err
}

// listPaused returns the sorted IDs of the volumes' containers, and fails unless all are paused.
func (p *pause) listPaused(ctx context.Context) (ids []string, err error) {
	users, err := p.driver.containersOn(ctx, p.volumes)
	if err != nil {
		return nil, err
	}

	for _, found := range users {
		if found.State != containertypes.StatePaused {
			return nil, fmt.Errorf("container %.12s is %s, not paused", found.ID, found.State)
		}
		ids = append(ids, found.ID)
	}
	slices.Sort(ids)
	return ids, nil
}

// end unpauses the containers. Where the engine does not confirm that, the resumer and the sweeps go on trying.
func (p *pause) end() {
	ctx, cancel := context.WithTimeout(context.Background(), briefly)
	defer cancel()

	engine := p.driver.engine
	isCertain := true
	for _, c := range p.asked {
		isResumed := engine.unpause(ctx, c.id) == nil || (c.hasResponse && engine.isUnpaused(ctx, c.id))
		isCertain = isCertain && isResumed

		if c.own != nil {
			if isResumed {
				c.own.forgetPause()
			}
			c.own.pauseMu.Unlock()
		}
	}

	if isCertain {
		p.resumer.Dismiss()
	} else {
		p.resumer.Trigger()
	}
}

func (e engine) unpause(ctx context.Context, id string) error {
	return e.call(ctx, func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerUnpause(ctx, id, client.ContainerUnpauseOptions{})
		return err
	})
}

// isUnpaused reports whether the engine confirms that a container is not paused.
func (e engine) isUnpaused(ctx context.Context, id string) bool {
	found, err := (&container{name: id, engine: e}).inspect(ctx)
	return isNotFound(err) || (err == nil && !found.State.Paused)
}

func (c *container) forgetPause() {
	if !c.hasEnded() { // or its record may have been removed
		c.edit(func(r *record) { r.Paused = false })
	}
}

// recordOf returns a listed container as this driver knows it, or nil.
func (d *Driver) recordOf(found containertypes.Summary) *container {
	if found.Labels[labelOwner] != d.owner {
		return nil
	}
	c, _ := d.get(found.Labels[labelInstance])
	return c
}

// endStalePause unpauses a listed container that a pause has left paused, as when the resumer has died with the node.
func (d *Driver) endStalePause(ctx context.Context, found containertypes.Summary) {
	c := d.recordOf(found)
	if c == nil || !c.pauseMu.TryLock() {
		return
	}
	defer c.pauseMu.Unlock()

	if c.current().Paused && (found.State != containertypes.StatePaused || d.engine.unpause(ctx, found.ID) == nil) {
		c.forgetPause()
	}
}
