//go:build unix

package process

import (
	"cmp"
	"context"
	"errors"
	"hash/fnv"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// registry is what [Driver] and the portable driver share: a locked directory, and the instances with their ports and logs.
type registry struct {
	cfg   Config
	allow allowList
	ports *driver.Ports
	log   *slog.Logger
	lock  *os.File

	// ctx ends with Close, wg counts what must have ended before it returns.
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu        sync.Mutex
	closed    bool
	instances map[string]*instance
}

// open checks the configuration and locks its directory.
func (d *registry) open(cfg Config, mode os.FileMode) (err error) {
	if err := cfg.check(); err != nil {
		return err
	}

	d.lock, err = lockDir(cfg.Dir, mode)
	if err != nil {
		return err
	}

	d.cfg = cfg
	d.allow = cfg.Allow
	d.ports = driver.NewPorts(cfg.Host, cfg.PortMin, cfg.PortMax, spread(cfg.Dir))
	d.log = cfg.Logger.With("driver", Name)
	d.ctx, d.cancel = context.WithCancel(context.Background())
	d.instances = map[string]*instance{}
	return nil
}

// close waits for the driver's goroutines, calls last, and frees the ports and the directory. It acts only once.
func (d *registry) close(last func()) error {
	d.mu.Lock()
	again := d.closed
	d.closed = true
	d.mu.Unlock()
	if again {
		return nil
	}
	d.cancel()
	d.wg.Wait()
	last()
	d.ports.Close()
	return d.lock.Close()
}

// lockDir takes the directory for this driver alone: two drivers on one
// directory could each start the same instance.
func lockDir(dir string, mode os.FileMode) (*os.File, error) {
	err := os.MkdirAll(dir, mode)
	if err == nil {
		err = os.Chmod(dir, mode) // an earlier version, or the umask, may have closed it
	}
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "driver", Name, "cannot create its directory: %v", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, ".lock"), os.O_CREATE|os.O_RDWR, 0o600) //archtest:ok a lock
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "driver", Name, "cannot lock its directory: %v", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close()
		return nil, fsm.Errorf(fsm.Conflict, "driver", Name, "directory %s is in use by another node", dir).
			WithHint("give each node its own --data-dir")
	}
	return f, nil
}

// spread makes the nodes of one machine begin at different ports.
func spread(dir string) int {
	h := fnv.New32a()
	_, _ = h.Write([]byte(dir))
	return int(h.Sum32() >> 1)
}

// Name implements [driver.Driver].
func (d *registry) Name() string { return Name }

// List implements [driver.Driver].
func (d *registry) List(context.Context) ([]driver.Status, error) {
	d.mu.Lock()
	all := slices.Collect(maps.Values(d.instances))
	d.mu.Unlock()
	list := make([]driver.Status, 0, len(all))
	for _, i := range all {
		if i.launched() {
			list = append(list, i.status())
		}
	}
	slices.SortFunc(list, func(a, b driver.Status) int { return cmp.Compare(a.ID, b.ID) })
	return list, nil
}

// Wait implements [driver.Driver].
func (d *registry) Wait(ctx context.Context, id string) (driver.Status, error) {
	i, err := d.get(id)
	if err != nil {
		return driver.Status{}, err
	}
	select {
	case <-i.ended:
		return i.status(), nil
	case <-ctx.Done():
		return driver.Status{}, ctx.Err()
	case <-d.ctx.Done():
		return driver.Status{}, closedError()
	}
}

// remove deletes an ended instance, unless it still has processes.
func (d *registry) remove(id string, hasSurvivors func(*instance) bool) error {
	i, err := d.get(id)
	if err != nil {
		return err
	}
	if !i.over() || hasSurvivors(i) {
		return fsm.Errorf(fsm.Conflict, "instance", id, "is still running").WithHint("stop it first")
	}
	i.logMu.Lock()
	defer i.logMu.Unlock()
	if err := os.RemoveAll(i.dir); err != nil {
		return fsm.Errorf(fsm.Unavailable, "instance", id, "cannot be removed: %v", err)
	}
	d.drop(i)
	return nil
}

// get returns an instance that was launched.
func (d *registry) get(id string) (*instance, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i, ok := d.instances[id]
	if !ok || !i.launched() {
		return nil, driver.Unknown(id)
	}
	return i, nil
}

func (d *registry) drop(i *instance) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.instances, i.id)
}

// live lists the instances that run.
func (d *registry) live() []*instance {
	d.mu.Lock()
	defer d.mu.Unlock()
	var list []*instance
	for _, i := range d.instances {
		if i.launched() && !i.over() {
			list = append(list, i)
		}
	}
	return list
}

func closedError() error {
	return fsm.Errorf(fsm.Unavailable, "driver", Name, "is closed: the node is shutting down")
}

// start launches an instance, unless it was started before.
func (d *registry) start(ctx context.Context, s driver.Spec, launch func(*instance, driver.Spec) error) (driver.Status, error) {
	if err := driver.CheckID(s.ID); err != nil {
		return driver.Status{}, err
	}
	if err := ctx.Err(); err != nil {
		return driver.Status{}, err
	}
	i, mine, err := d.claim(s.ID)
	if err != nil {
		return driver.Status{}, err
	}
	if !mine {
		return i.again(ctx, s)
	}
	defer d.wg.Done()
	err = launch(i, s)
	if err != nil {
		d.drop(i)
		i.err = err
	}
	close(i.ready)
	if err != nil {
		return driver.Status{}, err
	}
	return i.status(), nil
}

// claim makes the instance, or returns the one that is there. The caller that
// made it launches it and counts in d.wg until then.
func (d *registry) claim(id string) (i *instance, mine bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, false, closedError()
	}
	if i, ok := d.instances[id]; ok {
		return i, false, nil
	}
	if len(d.instances) >= maxInstances {
		return nil, false, fsm.Errorf(fsm.Exhausted, "driver", Name, "has reached the limit of %d instances on this node", maxInstances)
	}
	i = d.newInstance(id)
	d.instances[id] = i
	d.wg.Add(1)
	return i, true, nil
}

// checkLoaders refuses variables that make programs load code, if another node
// has allowed them and this one does not. Template versions from before there
// was such a check run on.
func (d *registry) checkLoaders(s driver.Spec) error {
	for _, name := range fsm.Loaders(s.Environment) {
		if permit.AllowsVariable(d.cfg.AllowEnv, name) {
			continue
		}
		if slices.Contains(s.AllowedEnv, name) {
			return loaderNotAllowed(name)
		}
		d.log.Warn("launching an instance with a variable that can inject code; new versions of its template cannot set it",
			"instance", s.ID, "group", s.Group, "variable", name)
	}
	return nil
}

func loaderNotAllowed(name string) error {
	return fsm.Errorf(fsm.Forbidden, "environment variable", name,
		"can inject code into programs and is not allowed on this node; start every node with --allow-env %s, or remove it from the template", name)
}

func cannotLaunch(id string, err error) error {
	if errors.Is(err, os.ErrExist) {
		return fsm.Errorf(fsm.Conflict, "instance", id, "already has a directory on this node, so it may have run before")
	}
	return fsm.Errorf(fsm.Unavailable, "instance", id, "cannot be launched: %v", err)
}

// within waits for the end of an instance, for a time.
func (d *registry) within(ctx context.Context, i *instance, limit time.Duration) (bool, error) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-i.ended:
		return true, nil
	case <-timer.C:
		return false, nil
	case <-ctx.Done():
		return false, ctx.Err()
	case <-d.ctx.Done():
		return false, closedError()
	}
}

// awaitKilled waits for the end of an instance that was sent SIGKILL.
func (d *registry) awaitKilled(ctx context.Context, i *instance) (driver.Status, error) {
	done, err := d.within(ctx, i, killWait)
	if !done && err == nil {
		err = fsm.Errorf(fsm.Unavailable, "instance", i.id, "did not exit within %s of SIGKILL", killWait).
			WithHint("its process is stuck in the kernel, usually on a disk or network file system")
	}
	return i.status(), err
}

// recordExit frees the port of an instance that has ended, saves its exit, and wakes those who wait.
func (d *registry) recordExit(i *instance, e driver.Exit, survivors bool) {
	d.ports.Release(i.record().Port)
	i.mu.Lock()
	i.rec.Step, i.rec.Exit = ended, &e
	i.rec.Survivors = survivors
	if err := i.rec.save(i.dir, false); err != nil {
		d.log.Warn("cannot record instance exit", "instance", i.id, "error", err)
	}
	i.mu.Unlock()
	close(i.ended)
}
