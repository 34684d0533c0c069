//go:build unix

package process

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// portableBoot is the boot ID in the portable driver's records. No boot has it, so [Driver] never trusts their PIDs.
	portableBoot = "portable"
	// closeTimeout is the time between TERM and KILL when the portable driver closes.
	closeTimeout = 2 * time.Second
	// endedWithNode is the note of an instance that was running when its node stopped.
	endedWithNode = "the portable driver's instances stop with their node"
)

// portable runs processes with what every Unix has. It must not become a [driver.VolumeDriver]:
// it cannot find a process that has left its group, and that may still write.
type portable struct {
	registry
	groups sync.Map // the *guardedGroup of each running instance, by ID
	table  psTable
}

// NewPortable opens a process driver for development, which also works on macOS. It has no limits, sandbox,
// volumes, secret files or consoles. Its instances have the node's user, and end when it closes or the node dies.
func NewPortable(cfg Config) (driver.Driver, error) {
	if cfg.UID != 0 || cfg.GID != 0 {
		return nil, fsm.Errorf(fsm.Invalid, "", "", "the portable driver runs instances as the node's user, and instances never run as root").
			WithHint("run the node as an ordinary user, without --instance-user")
	}

	d := &portable{}
	if err := d.open(cfg.withDefaults(), 0o700); err != nil {
		return nil, err
	}
	if err := d.loadEnded(); err != nil {
		_ = d.Close()
		return nil, err
	}

	d.wg.Go(d.rotateLogs)
	return d, nil
}

// loadEnded reads the instances of earlier drivers, so that their logs stay and none starts again.
func (d *portable) loadEnded() error {
	records, err := loadAll(d.cfg.Dir)
	if err != nil {
		return fsm.Errorf(fsm.Unavailable, "driver", Name, "cannot read its directory: %v", err)
	}

	for _, r := range records {
		isForeign := r.Boot != "" && r.Boot != portableBoot
		if isForeign && r.Step != ended {
			return fsm.Errorf(fsm.Conflict, "instance", r.ID, "may still be running, and the portable driver cannot adopt it").
				WithHint("start the node without --portable-driver and drain it, or use another --data-dir")
		}

		i := d.newInstance(r.ID)
		i.rec = *r
		d.instances[r.ID] = i
		close(i.ready)

		if r.Step == ended {
			close(i.ended)
		} else {
			d.conclude(i, driver.Exit{At: now(), Note: endedWithNode, NodeFault: true, Unobserved: true})
		}
	}
	return nil
}

// watch waits for the end of an instance, and causes it when the driver closes.
func (d *portable) watch(i *instance, g *guardedGroup) {
	closing := false
	select {
	case <-g.Exited():
	case <-d.ctx.Done():
		closing = true
		g.SignalFirst(syscall.SIGTERM)
		kill := time.AfterFunc(closeTimeout, g.Kill)
		defer kill.Stop()
	}

	exit := g.wait()
	if closing {
		exit.Note = endedWithNode
		exit.NodeFault = true
	}

	d.groups.Delete(i.id)
	d.conclude(i, exit)
}

// conclude records the end of an instance, and wakes those who wait for it.
func (d *portable) conclude(i *instance, exit driver.Exit) {
	_ = os.RemoveAll(filepath.Join(i.dir, tempDir)) // or with the instance's directory
	d.recordExit(i, exit, false)
}

// running returns an instance that has not ended, and its processes.
func (d *portable) running(id string) (*instance, *guardedGroup, error) {
	i, err := d.get(id)
	if err != nil {
		return nil, nil, err
	}

	g := d.groupOf(id)
	if g == nil {
		return nil, nil, fsm.Errorf(fsm.Conflict, "instance", id, "has exited")
	}
	return i, g, nil
}

// groupOf returns the processes of an instance; nil if they have ended.
func (d *portable) groupOf(id string) *guardedGroup {
	value, _ := d.groups.Load(id)
	g, _ := value.(*guardedGroup)
	return g
}

// Stop implements [driver.Driver]. The other processes are killed when the first has exited.
func (d *portable) Stop(ctx context.Context, id string, s driver.StopSpec) (driver.Status, error) {
	i, err := d.get(id)
	if err != nil {
		return driver.Status{}, err
	}
	sig, err := signalOf(id, s.Signal)
	if err != nil {
		return driver.Status{}, err
	}

	g := d.groupOf(id)
	if g == nil {
		return d.Wait(ctx, id)
	}
	if err := i.fence(s.Term); err != nil {
		return driver.Status{}, err
	}

	if s.SignalAll {
		g.SignalAll(sig)
	} else {
		g.SignalFirst(sig)
	}

	done, err := d.within(ctx, i, s.Timeout)
	if done || err != nil {
		return i.status(), err
	}

	g.Kill()
	return d.awaitKilled(ctx, i)
}

// Remove implements [driver.Driver].
func (d *portable) Remove(_ context.Context, id string) error {
	return d.remove(id, func(*instance) bool { return false })
}

// Close stops the instances, unlike that of other drivers: the next one could not adopt them.
func (d *portable) Close() error { return d.close(func() {}) }

// Exposes reports that instances can read every file of the node.
func (d *portable) Exposes(string) bool { return true }

var _ interface{ Exposes(file string) bool } = (*portable)(nil) // the node asserts it
