//go:build unix

package process

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// instance is one process in the driver's memory.
type instance struct {
	id, dir string
	// ready is closed when the launch has succeeded or failed, ended when the
	// process and all that it started are gone.
	ready, ended chan struct{}

	mu      sync.Mutex
	rec     record
	env     []string
	adopted bool
	err     error
	usage   usageSample

	shutdown shutdown
	consoles consoles
	// listener is where one of its processes was last seen to have the socket of its port; nil if none was.
	listener atomic.Pointer[descriptor]
	// lineage is the record's. It can be read during the launch, and while the record is being written to disk.
	lineage atomic.Uint64

	// logMu orders rotation and reading of a plain log.
	logMu sync.Mutex
}

// descriptor is an open file of a process: its path in /proc, and the target of that link.
type descriptor struct{ path, link string }

func (d *registry) newInstance(id string) *instance {
	return &instance{
		id: id, dir: filepath.Join(d.cfg.Dir, id),
		ready: make(chan struct{}), ended: make(chan struct{}),
	}
}

func (i *instance) launched() bool { return isClosed(i.ready) }
func (i *instance) over() bool     { return isClosed(i.ended) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// record returns a copy of the instance's record.
func (i *instance) record() record {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.rec
}

func (i *instance) status() driver.Status {
	i.mu.Lock()
	defer i.mu.Unlock()
	r := &i.rec
	s := driver.Status{
		ID: r.ID, Group: r.Group, Term: r.Term, Phase: driver.Running, PID: r.PID,
		Address: hostPort(r.Host, r.Port), StartedAt: r.StartedAt, Adopted: i.adopted, Limits: r.Limits,
	}
	if r.Step == ended {
		s.Phase, s.Exit = driver.Ended, r.Exit
	}
	return s
}

// fence refuses an older term and remembers a newer one, on disk too, so that
// a restart of the node does not open the door to a deposed leader.
func (i *instance) fence(term uint64) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if err := driver.Fence(i.id, term, i.rec.Term); err != nil {
		return err
	}
	if term == i.rec.Term {
		return nil
	}
	i.rec.Term = term
	if err := i.rec.save(i.dir, true); err != nil {
		return fsm.Errorf(fsm.Unavailable, "instance", i.id, "cannot write its record: %v", err)
	}
	return nil
}

// now is the wall clock: the times of processes are shown to people, and
// nothing is decided by them.
func now() time.Time { return time.Now().UTC() }

// again answers the Start of an instance that was started before.
func (i *instance) again(ctx context.Context, s driver.Spec) (driver.Status, error) {
	select {
	case <-i.ready:
	case <-ctx.Done():
		return driver.Status{}, ctx.Err()
	}
	if i.err != nil {
		return driver.Status{}, i.err
	}
	if err := i.fence(s.Term); err != nil {
		return driver.Status{}, err
	}
	if i.over() {
		return driver.Status{}, fsm.Errorf(fsm.Conflict, "instance", i.id, "has already run and cannot be restarted")
	}
	return i.status(), nil
}
