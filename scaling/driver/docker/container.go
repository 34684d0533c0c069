package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	containertypes "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// The labels of a container. All are always set, so none can come from its image.
const (
	labelOwner      = "paceline.owner"
	labelInstance   = "paceline.instance"
	labelGroup      = "paceline.group"
	labelTerm       = "paceline.term"
	labelAddress    = "paceline.address"
	labelLimits     = "paceline.limits"
	labelPortName   = "paceline.port-name"
	labelUserNote   = "paceline.user-note"
	labelCheck      = "paceline.check"
	labelCheckStart = "paceline.check-start"
)

const (
	// memoryDir keeps the files of secrets off the disks.
	memoryDir = "/dev/shm"
	// waitPause keeps two waits for one container apart.
	waitPause = 20 * time.Millisecond
)

// inspection is what the engine says about a container.
type inspection struct {
	ID         string
	ImageID    string
	Config     containertypes.Config
	HostConfig containertypes.HostConfig
	State      containertypes.State
	Networks   map[string]*network.EndpointSettings
}

// parseTime reads one of the engine's times; it is zero for an event that has not happened.
func parseTime(text string) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, text)
	return at
}

func valueOf[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}

// signals names the exit statuses by which a container's init reports a signal.
var signals = map[int]string{129: "HUP", 130: "INT", 131: "QUIT", 134: "ABRT", 137: "KILL", 138: "USR1", 139: "SEGV", 140: "USR2", 143: "TERM"}

// exit says how the container ended; nil if it runs.
func (i inspection) exit() *driver.Exit {
	if i.State.Running {
		return nil
	}
	e := &driver.Exit{Known: true, Code: i.State.ExitCode, Signal: signals[i.State.ExitCode], At: parseTime(i.State.FinishedAt)}
	if i.State.OOMKilled {
		e.Note = "out of memory"
	}
	return e
}

// record is kept on disk, because labels cannot take a newer term, and a stopped engine tells nothing.
type record struct {
	driver.Status
	Image string
	Cores float64
	// Consoles are the markers of the commands that consoles have started in the container.
	Consoles []string `json:",omitempty"`
	// ConsoleUsers has, by marker, the users of the commands that do not run as the container's.
	ConsoleUsers map[string]string `json:",omitempty"`
	// Paused says that the driver has asked the engine to pause the container, and has no confirmation that it runs again.
	Paused bool `json:",omitempty"`
}

// container is one instance.
type container struct {
	id, name, file string
	engine         engine
	log            *slog.Logger

	// outOfReach says that the engine has failed since the container was last seen running.
	outOfReach atomic.Bool
	output     output
	meter      meter
	console    atomic.Pointer[session] // until it is attached
	pauseMu    sync.Mutex              // held during a pause

	// location is nil until [Driver.locate] has found it.
	location atomic.Pointer[location]
	// addresses are those of the last inspection, in all of its networks.
	addresses atomic.Pointer[[]netip.Addr]

	mu  sync.Mutex
	rec record
}

func (c *container) inspect(ctx context.Context) (found inspection, err error) {
	err = c.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		result, err := api.ContainerInspect(ctx, c.name, client.ContainerInspectOptions{})
		all := result.Container
		found = inspection{ID: all.ID, ImageID: all.Image, Config: valueOf(all.Config), HostConfig: valueOf(all.HostConfig), State: valueOf(all.State)}
		found.Networks = valueOf(all.NetworkSettings).Networks
		return err
	})
	if err == nil {
		c.addresses.Store(new(found.addresses()))
	}
	return found, err
}

func (c *container) current() record {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rec
}

func (c *container) hasEnded() bool { return c.current().Phase == driver.Ended }

// load reports whether the record could be read. Labels replace one that is damaged.
func (c *container) load() bool {
	raw, err := os.ReadFile(c.file)
	ok := err == nil && json.Unmarshal(raw, &c.rec) == nil && c.rec.ID == c.id
	c.rec.Adopted = true
	return ok
}

// edit changes the record. A full disk must not keep a container from being stopped, so it only warns.
func (c *container) edit(change func(*record)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.rec)
	raw, err := json.Marshal(c.rec)
	if err == nil {
		err = os.WriteFile(c.file, raw, 0o600) //archtest:ok labels replace a damaged record, and a slow disk must not delay a stop
	}
	if err != nil {
		c.log.Warn("cannot write instance record", "instance", c.id, "error", err)
	}
}

// begin records that the container has started.
func (c *container) begin(found inspection, adopted bool) {
	labels := found.Config.Labels
	term, _ := strconv.ParseUint(labels[labelTerm], 10, 64) // 0 refuses no order
	c.edit(func(r *record) {
		r.Image, r.Cores = found.Config.Image, float64(found.HostConfig.NanoCPUs)/1e9
		r.Status = driver.Status{
			ID: c.id, Group: labels[labelGroup], Term: term, Phase: driver.Running, PID: found.State.Pid,
			Address: labels[labelAddress], StartedAt: parseTime(found.State.StartedAt), Adopted: adopted, Limits: labels[labelLimits],
			PortName: labels[labelPortName], Ports: found.publishedPorts(), Check: checkOfLabel(labels[labelCheck]), UserNote: labels[labelUserNote],
			CheckStart: checkStartOfLabel(labels[labelCheckStart]),
		}
	})
}

// notePorts completes the record of an earlier release.
func (c *container) notePorts(found inspection) {
	if c.current().Ports == nil {
		c.edit(func(r *record) { r.Ports = found.publishedPorts() })
	}
}

// end records an exit, unless it is nil.
func (c *container) end(e *driver.Exit) {
	if e != nil {
		if e.NodeFault = c.outOfReach.Load(); e.NodeFault {
			e.Note = cmp.Or(e.Note, "the docker engine was unreachable")
		}
		c.removeSecrets()
		c.edit(func(r *record) { r.Phase, r.Exit = driver.Ended, e })
	}
}

func (c *container) fence(term uint64) (err error) {
	c.edit(func(r *record) { err, r.Term = driver.Fence(c.id, term, r.Term), max(term, r.Term) })
	return err
}

// stopSignal returns the signal that begins a stop: the template's, or else the image's STOPSIGNAL.
func (c *container) stopSignal(ctx context.Context, s driver.StopSpec) (string, error) {
	if !s.SignalIsDefault || c.hasEnded() {
		return cmp.Or(s.Signal, "TERM"), nil
	}

	found, err := c.inspect(ctx)
	if err != nil && !isNotFound(err) {
		return "", err
	}
	return cmp.Or(found.Config.StopSignal, s.Signal, "TERM"), nil
}

func (c *container) signal(ctx context.Context, name string) error {
	if c.hasEnded() {
		return nil
	}
	err := c.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerKill(ctx, c.name, client.ContainerKillOptions{Signal: name})
		return err
	})
	if refusedAs(err, errdefs.ErrNotFound, errdefs.ErrConflict) { // it has just ended
		return nil
	}
	return err
}

// wait returns when the container has ended. An engine that does not answer is an error, never an end.
func (c *container) wait(ctx context.Context) (driver.Status, error) {
	for !c.hasEnded() {
		found, err := c.inspect(ctx)
		if err == nil && found.State.Running {
			c.outOfReach.Store(false)
			err = c.engine.stream(ctx, c.awaitExit)
		}
		switch {
		case isNotFound(err):
			c.end(&driver.Exit{Note: "its container was removed", At: time.Now()})
		case err != nil:
			if ctx.Err() == nil {
				c.outOfReach.Store(true)
			}
			return driver.Status{}, err
		case found.State.Running:
			async.Sleep(ctx, waitPause)
		default:
			c.end(found.exit())
		}
	}
	return c.current().Status, nil
}

// awaitExit is the request that returns when the container no longer runs.
func (c *container) awaitExit(ctx context.Context, api *client.Client) error {
	// The client sends on one of the channels, also when ctx ends, and leaks a goroutine if nobody receives.
	waiting := api.ContainerWait(ctx, c.name, client.ContainerWaitOptions{})
	select {
	case <-waiting.Result:
		return nil
	case err := <-waiting.Error:
		return err
	}
}

// remove deletes the container with its anonymous volumes and its secrets. The sources of bind mounts stay.
func (c *container) remove(ctx context.Context) error {
	defer c.removeSecrets()
	err := c.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerRemove(ctx, c.name, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
		return err
	})
	if isNotFound(err) {
		return nil
	}
	return err
}

// writeSecrets returns a directory to mount. Any user in the container can read it; on the host, its parent keeps others out.
func (c *container) writeSecrets(files map[string][]byte) (string, error) {
	parent, err := os.MkdirTemp(memoryDir, c.name+".")
	if err != nil {
		return "", err
	}
	dir := filepath.Join(parent, "secrets")
	err = errors.Join(os.Mkdir(dir, 0o700), os.Chmod(dir, 0o755))
	for name, value := range files {
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.WriteFile(path, value, 0o400), os.Chmod(path, 0o444)) //archtest:ok the directory is in memory
	}
	return dir, err
}

func (c *container) removeSecrets() {
	dirs, _ := filepath.Glob(filepath.Join(memoryDir, c.name+".*")) // the pattern is valid
	for _, dir := range dirs {
		_ = os.RemoveAll(dir)
	}
}
