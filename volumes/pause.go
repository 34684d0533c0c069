package volumes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// gatePatience bounds the wait of a pause for health checks and stops, during which it holds up launches.
const gatePatience = 15 * time.Second

// ErrPauseExpired is the error of a pause that has reached its limit.
var ErrPauseExpired = errors.New("the pause reached its limit")

// Pauser is a [driver.VolumeDriver] that can pause the users of volumes until resume is called, or until a deadline even
// if the node dies. resume fails unless they were paused all that time.
type Pauser interface {
	PauseVolumeUsers(ctx context.Context, group string, volumes []driver.Volume, deadline time.Time) (resume func() error, err error)
}

// Pause returns once nothing can write to the volumes of a group: its instance, runs and consoles are paused, and launches
// wait. All go on when resume is called, or at the limit. resume returns nil only if they were held until its call; it
// may be called again. The limit begins after the wait for launches, checks and stops that are under way.
// The caller must look at the state again once the group is paused.
func (m *Manager) Pause(ctx context.Context, group string, limit time.Duration) (resume func() error, err error) {
	p := &pause{limit: limit, ended: make(chan struct{})}
	if err := m.beginPause(ctx, group, p); err != nil {
		return nil, p.end(err)
	}

	errShutdown := errors.New("the node is shutting down")
	isWatched := m.work.Go(func() {
		select {
		case <-p.ended:
		case <-time.After(time.Until(p.deadline)):
			_ = p.end(ErrPauseExpired) // resume returns it
		case <-m.life.Done():
			_ = p.end(errShutdown)
		}
	})
	if !isWatched {
		return nil, p.end(errShutdown)
	}
	return func() error { return p.end(nil) }, nil
}

// pause is one call of [Manager.Pause].
type pause struct {
	limit time.Duration
	// deadline is zero until the drivers are asked.
	deadline time.Time
	// resumes are those of the drivers, and releases those of the locks.
	resumes  []func() error
	releases []func()

	ending sync.Once
	ended  chan struct{}
	err    error
}

func (m *Manager) beginPause(ctx context.Context, group string, p *pause) error {
	unlock, err := m.lock(ctx, group)
	if err != nil {
		return fmt.Errorf("waiting for a launch or a move: %w", err)
	}
	p.releases = append(p.releases, unlock)

	dirs, err := m.store.list(group)
	if err != nil {
		return err
	}
	pausers, err := m.pausersOf(ctx, group, dirs)
	if err != nil {
		return err
	}

	waiting, cancel := context.WithTimeout(ctx, gatePatience)
	defer cancel()
	reopen, err := m.pauseGates.close(waiting, group)
	if err != nil {
		return fmt.Errorf("waiting for a health check or a stop: %w", err)
	}
	p.releases = append(p.releases, reopen)

	var volumes []driver.Volume
	for _, d := range dirs {
		volumes = append(volumes, m.volumeOf(d.Identity))
	}

	p.deadline = time.Now().Add(p.limit)
	for _, d := range pausers {
		resume, err := d.PauseVolumeUsers(ctx, group, volumes, p.deadline)
		if err != nil {
			return err
		}
		p.resumes = append(p.resumes, resume)
	}

	if len(pausers) > 0 {
		p.releases = append(p.releases, func() {
			paused := p.limit - time.Until(p.deadline)
			m.log.Info("resumed the writers of a group's volumes", "group", group, "paused", paused.Round(time.Millisecond))
		})
	}
	return nil
}

// pausersOf returns the drivers that have users of some directories.
func (m *Manager) pausersOf(ctx context.Context, group string, dirs []Directory) (pausers []Pauser, err error) {
	users, err := m.usersOf(ctx, group, dirs, "")
	if err != nil {
		return nil, err
	}

	for _, u := range slices.CompactFunc(users, func(a, b user) bool { return a.driver == b.driver }) {
		d, canPause := m.driver(u.driver).(Pauser)
		if !canPause {
			return nil, fmt.Errorf("driver %s cannot pause %s", u.driver, u.id)
		}
		pausers = append(pausers, d)
	}
	return pausers, nil
}

// end resumes the writers, once. It returns the first call's cause, or else why they were not held.
func (p *pause) end(cause error) error {
	p.ending.Do(func() {
		isLate := p.hasExpired()

		p.err = cause
		for _, resume := range p.resumes {
			p.err = errors.Join(p.err, resume())
		}
		for _, release := range p.releases {
			release()
		}

		switch {
		case p.err != nil && !errors.Is(cause, ErrPauseExpired) && p.hasExpired():
			p.err = fmt.Errorf("%w of %s: %w", ErrPauseExpired, p.limit, p.err)
		case isLate:
			p.err = fmt.Errorf("%w of %s", ErrPauseExpired, p.limit)
		}
		close(p.ended)
	})
	return p.err
}

func (p *pause) hasExpired() bool { return !p.deadline.IsZero() && !time.Now().Before(p.deadline) }
