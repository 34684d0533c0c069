package sim

import (
	"context"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// driverName is the driver's name in the templates. It is that of the built-in driver,
// whose place it takes.
const driverName = "process"

// crashableDriver is the driver as one process of a node has it. It fails once
// the process has crashed, while the instances run on.
type crashableDriver struct {
	*fake.Driver
	m     *machine
	epoch int
}

// errCrashed is the driver's answer to a crashed process.
var errCrashed = fsm.Errorf(fsm.Unavailable, "node", "", "has crashed")

// crashed reports whether the driver's process has crashed.
func (d *crashableDriver) crashed() bool { return !d.m.sameProcess(d.epoch) }

// Start implements [driver.Driver].
func (d *crashableDriver) Start(ctx context.Context, s driver.Spec) (driver.Status, error) {
	if d.crashed() {
		return driver.Status{}, errCrashed
	}

	st, err := d.Driver.Start(context.WithValue(ctx, crashableDriverKey{}, d), s)
	if err == nil {
		d.m.launchOnVolume(s)
	}
	return st, err
}

// Stop implements [driver.Driver].
func (d *crashableDriver) Stop(ctx context.Context, id string, s driver.StopSpec) (driver.Status, error) {
	if d.crashed() {
		return driver.Status{}, errCrashed
	}
	if d.m.w.opt.Bug == BugLeftOver || d.m.w.opt.Bug == BugSharedVolume {
		return driver.Status{ID: id, Phase: driver.Ended}, nil
	}
	return d.Driver.Stop(ctx, id, s)
}

// Exec implements [driver.Driver]. The fake driver gives every command the result of the health check.
func (d *crashableDriver) Exec(ctx context.Context, id string, command []string) error {
	if command[0] == trafficCommand || command[0] == catchUpCommand {
		return d.m.w.database.check(d.m, id, command[0])
	}
	return d.Driver.Exec(ctx, id, command)
}

// Remove implements [driver.Driver].
func (d *crashableDriver) Remove(ctx context.Context, id string) error {
	if d.crashed() {
		return errCrashed
	}
	return d.Driver.Remove(ctx, id)
}

// VolumeUsers implements [driver.VolumeDriver].
func (d *crashableDriver) VolumeUsers(ctx context.Context, group string, volumes []driver.Volume) ([]string, error) {
	switch {
	case d.crashed():
		return nil, errCrashed
	case d.m.w.opt.Bug == BugSharedVolume:
		return nil, nil
	}
	return d.Driver.VolumeUsers(ctx, group, volumes)
}

// crashableDriverKey is the context key under which a launch carries its driver.
type crashableDriverKey struct{}

// recordLaunch records a launch that is about to happen, and refuses it when the
// process has crashed.
func (m *machine) recordLaunch(ctx context.Context, s driver.Spec) error {
	d, ok := ctx.Value(crashableDriverKey{}).(*crashableDriver)
	if !ok || d.crashed() {
		return errCrashed
	}
	index := uint64(0)
	if c, _ := m.process(); c != nil {
		index = c.State().Index()
	}
	m.w.launches.record(launch{id: s.ID, group: s.Group, node: m.name, term: s.Term, index: index, at: time.Since(m.w.began)})
	m.w.programs.launch(s)
	m.w.database.launch(s)
	m.w.checkMigration(s)
	m.launchCron(s)
	if slices.Contains(s.Args, brokenVersion) || (s.Group == steadyGroup().Name && m.w.launchesFail.Load()) {
		return fsm.Errorf(fsm.Invalid, "instance", s.ID, "cannot start")
	}
	return nil
}
