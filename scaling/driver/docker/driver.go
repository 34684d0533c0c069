// Package docker runs instances as containers of a Docker engine on the node's machine.
package docker

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// DefaultSocket is where an engine usually listens.
	DefaultSocket = "/var/run/docker.sock"
	// sweepEvery is the time between two comparisons with the engine's list.
	sweepEvery = 10 * time.Second
	// briefly bounds the calls for which the node's start or its agent waits.
	briefly = 5 * time.Second
	// ownerFile lies among the records. No instance has this id.
	ownerFile = ".owner"
)

// Config is what the node's operator decides. Templates cannot change any of it.
type Config struct {
	Socket string
	// Dir keeps the records, and the name that tells this node's containers from others of the engine.
	Dir  string
	Node string
	// Images may be run: a name without a tag, a prefix that ends in "/", or "*".
	Images []string
	// Networks may be named as security groups.
	Networks []string
	// HostNames gives containers the names of other groups; nil for none.
	HostNames HostNames
	// User is the "uid:gid" of containers that keep neither their image's user nor their template's, and of those
	// that would be root. If it is empty, all have the user that they ask for, who may be root.
	User string
	// VolumeUser takes the place of User for containers with volumes.
	VolumeUser string
	// TrustsDeployers allows root for containers that keep their image's user, or whose template names one.
	TrustsDeployers bool
	// MaxLimits are the highest ulimits that containers get, by name, and under "pids" their most processes. -1 is no bound, and
	// a name that is absent has a default.
	MaxLimits map[string]int64
	// Host is the IP address on which ports from PortMin to PortMax are published.
	Host             string
	PortMin, PortMax int
	Logger           *slog.Logger
}

// Driver is the [driver.Driver] for containers.
type Driver struct {
	cfg    Config
	owner  string
	engine engine
	ports  *driver.Ports
	// exitPatience is how long [Driver.ConfirmExit] watches the engine.
	exitPatience time.Duration

	life   context.Context
	cancel context.CancelFunc
	tasks  async.Group
	// starting is shared by launches, so that no image is removed between its loading and its use.
	starting  sync.RWMutex
	facts     atomic.Pointer[engineFacts]
	launches  launchCalls
	lastUsers atomic.Pointer[imageUsers]
	added     addedImages
	// startsAsked has the ids of the launches that have asked the engine to start their container.
	startsAsked sync.Map
	// hasNoNames says that the engine has no network or relay of this node. namesLock guards it.
	hasNoNames bool

	mu         sync.Mutex
	containers map[string]*container
	busy       map[string]bool // see lock
	unlocked   async.Signal
}

// New adopts the node's containers. The engine need not run yet.
func New(cfg Config) (*Driver, error) {
	cfg.Host, cfg.Logger = cmp.Or(cfg.Host, "127.0.0.1"), cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	d := &Driver{
		cfg: cfg, engine: engine{socket: cfg.Socket}, exitPatience: defaultExitPatience,
		ports:      driver.NewPorts(cfg.Host, cfg.PortMin, cfg.PortMax, rand.Int()),
		containers: map[string]*container{}, busy: map[string]bool{},
		launches: launchCalls{hungAfter: launchHungAfter, begun: map[*container]time.Time{}},
	}
	err := os.MkdirAll(cfg.Dir, 0o700)
	files, unread := os.ReadDir(cfg.Dir)
	if err := cmp.Or(err, unread, d.loadOwner()); err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "driver", d.Name(), "cannot use its directory: %v", err)
	}
	d.added.load(cfg.Dir)
	for _, f := range files {
		if c := d.newContainer(f.Name()); c.load() {
			d.containers[c.id] = c
		}
	}
	d.life, d.cancel = context.WithCancel(context.Background())
	first, cancel := context.WithTimeout(d.life, briefly)
	defer cancel()
	if err := d.sweep(first); err != nil {
		cfg.Logger.Warn("cannot start containers until the docker engine responds", "error", err)
	}
	d.recordEnds(first)
	d.killStaleConsoles()
	d.tasks.Go(func() {
		for async.Sleep(d.life, sweepEvery) {
			if err := d.sweep(d.life); err != nil {
				cfg.Logger.Debug("cannot list containers", "error", err)
			}
		}
	})
	return d, nil
}

// recordEnds finds the containers that have ended while the node was away, as in a reboot. The agent
// would blame their version if they were listed as running first.
func (d *Driver) recordEnds(ctx context.Context) {
	for _, c := range d.containers {
		if c.hasEnded() {
			continue
		}
		if found, err := c.inspect(ctx); err == nil {
			c.end(found.exit())
			c.notePorts(found)
		} else if !isNotFound(err) {
			c.outOfReach.Store(true)
		}
	}
}

// loadOwner reads the name on this node's containers, which moves with the directory. The
// first one comes from the path, so that a node finds its containers after the directory's loss.
func (d *Driver) loadOwner() error {
	file := filepath.Join(d.cfg.Dir, ownerFile)
	stored, err := os.ReadFile(file)
	if d.owner = string(stored); d.owner != "" || err != nil && !os.IsNotExist(err) {
		return err
	}
	d.owner = fmt.Sprintf("%s-%.4x", d.cfg.Node, sha256.Sum256([]byte(d.cfg.Dir)))
	return durable.WriteFile(file, []byte(d.owner))
}

// HasRunning reports whether a driver's directory has the record of a container that has not ended.
func HasRunning(dir string) bool {
	files, _ := os.ReadDir(dir) // most nodes have none
	return slices.ContainsFunc(files, func(f os.DirEntry) bool {
		c := &container{id: f.Name(), file: filepath.Join(dir, f.Name())}
		return c.load() && !c.hasEnded()
	})
}

func (d *Driver) newContainer(id string) *container {
	return &container{id: id, name: "paceline-" + d.owner + "-" + id, file: filepath.Join(d.cfg.Dir, id), engine: d.engine, log: d.cfg.Logger}
}

// sweep finds containers by their labels that have no record: the node died during a launch, or the engine obeyed late.
func (d *Driver) sweep(ctx context.Context) error {
	var list client.ContainerListResult
	err := d.engine.call(ctx, func(ctx context.Context, api *client.Client) (err error) {
		list, err = api.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("label", labelOwner+"="+d.owner)})
		return err
	})
	for _, found := range list.Items {
		id := found.Labels[labelInstance]
		if driver.CheckID(id) == nil && d.tryLock(id) {
			_, failed := d.adopt(ctx, id)
			d.unlock(id)
			err = cmp.Or(err, failed)
		}
		d.endStalePause(ctx, found)
		d.removeStaleHelper(ctx, id)
	}
	return err
}

// adopt returns the container of a locked id, or nil if it has never run.
func (d *Driver) adopt(ctx context.Context, id string) (*container, error) {
	if c, err := d.get(id); err == nil {
		return c, nil
	}
	c := d.newContainer(id)
	found, err := c.inspect(ctx)
	switch {
	case isNotFound(err):
		return nil, nil
	case err != nil:
		return nil, err
	case found.State.Status == "created":
		return nil, c.remove(ctx)
	}
	c.begin(found, true)
	c.end(found.exit())
	d.add(c)
	return c, nil
}

// lock gives one caller at a time an instance's id or an image's name.
func (d *Driver) lock(ctx context.Context, key string) error {
	for {
		changed := d.unlocked.Wait()
		if d.tryLock(key) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return unavailable("is still busy with %s", key)
		}
	}
}

func (d *Driver) tryLock(key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	free := !d.busy[key]
	d.busy[key] = true
	return free
}

func (d *Driver) unlock(key string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.busy, key)
	d.unlocked.Fire()
}

func (d *Driver) add(c *container) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.containers[c.id] = c
}

func (d *Driver) get(id string) (*container, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c, ok := d.containers[id]; ok {
		return c, nil
	}
	return nil, driver.Unknown(id)
}

func (d *Driver) getRunning(id string) (*container, error) {
	c, err := d.get(id)
	if err == nil && c.hasEnded() {
		return nil, fsm.Errorf(fsm.Conflict, "instance", id, "has exited")
	}
	return c, err
}

// Name implements [driver.Driver].
func (d *Driver) Name() string { return fsm.DriverDocker }

// List implements [driver.Driver]. It does not ask the engine: one that hangs must not hold up other drivers.
func (d *Driver) List(context.Context) (list []driver.Status, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(d.containers)) {
		list = append(list, d.containers[id].current().Status)
	}
	return list, nil
}

// Wait implements [driver.Driver].
func (d *Driver) Wait(ctx context.Context, id string) (driver.Status, error) {
	c, err := d.get(id)
	if err != nil {
		return driver.Status{}, err
	}
	return c.wait(ctx)
}

// Stop implements [driver.Driver].
func (d *Driver) Stop(ctx context.Context, id string, s driver.StopSpec) (driver.Status, error) {
	c, err := d.get(id)
	if err == nil {
		err = c.fence(s.Term)
	}
	if err != nil {
		return driver.Status{}, err
	}

	signal, err := c.stopSignal(ctx, s)
	if err == nil {
		err = c.signal(ctx, signal)
	}
	if err != nil {
		return driver.Status{}, err
	}

	grace, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if st, err := c.wait(grace); err == nil || grace.Err() == nil {
		return st, err
	}
	if err := c.signal(ctx, "KILL"); err != nil {
		return driver.Status{}, err
	}
	return c.wait(ctx)
}

// Remove implements [driver.Driver]. An artifact's image goes with its last container.
func (d *Driver) Remove(ctx context.Context, id string) error {
	c, err := d.get(id)
	if err != nil {
		return err
	}
	if !c.hasEnded() {
		return fsm.Errorf(fsm.Conflict, "instance", id, "is still running").WithHint("stop it first")
	}
	d.mu.Lock()
	delete(d.containers, id) // if the engine keeps it, the next sweep brings it back
	d.mu.Unlock()
	_ = os.Remove(c.file)
	ctx, cancel := context.WithTimeout(ctx, briefly)
	defer cancel()
	err = c.remove(ctx)
	if image, _ := fsm.ParseImage(c.current().Image); image.Name == artifactImages && d.starting.TryLock() {
		defer d.starting.Unlock()
		_ = d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
			_, err := api.ImageRemove(ctx, image.String(), client.ImageRemoveOptions{PruneChildren: true}) // refused while it is in use
			return err
		})
	}
	return err
}

// Close implements [driver.Driver]: the containers run on.
func (d *Driver) Close() error {
	d.cancel()
	d.tasks.Wait()
	d.removeIdleNames()
	return nil
}
