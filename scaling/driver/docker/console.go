package docker

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/watchdog"
)

// detachKeys is a sequence that nobody types. The engine cannot do without one, and its default would swallow Ctrl-P.
const detachKeys = "ctrl-^,ctrl-_,ctrl-@,ctrl-^,ctrl-],ctrl-_,ctrl-@,ctrl-^"

// killTimeout is how long each way of killing a command has to take effect.
const killTimeout = 2 * time.Second

var _ driver.Consoles = (*Driver)(nil)

// ExecConsole implements [driver.Consoles].
func (d *Driver) ExecConsole(ctx context.Context, id string, e driver.ConsoleExec) (driver.Session, error) {
	c, err := d.getRunning(id)
	if err != nil {
		return nil, err
	}

	argv, err := c.expandPort(ctx, e.Argv)
	if err != nil {
		return nil, err
	}

	user, err := d.chooseExecUser(ctx, c, valueOf(e.Overrides).User)
	if err != nil {
		return nil, err
	}

	// A command that the engine has started must get a session, which alone can end it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()

	variables := e.Variables(rand.Text())
	x := &execTarget{container: c, marker: variables[0], user: user}
	s, err := d.newSession(ctx, e.Console, x, func(ctx context.Context, api *client.Client) (client.HijackedResponse, error) {
		created, err := api.ExecCreate(ctx, c.name, client.ExecCreateOptions{
			Cmd: argv, User: user, Env: withOverrides(variables, e.Overrides), TTY: e.Terminal, ConsoleSize: sizeOf(e.Console), DetachKeys: detachKeys,
			AttachStdin: true, AttachStdout: true, AttachStderr: true,
		})
		if err != nil {
			return client.HijackedResponse{}, err
		}
		x.id = created.ID

		attached, err := api.ExecAttach(ctx, x.id, client.ExecAttachOptions{TTY: e.Terminal, ConsoleSize: sizeOf(e.Console)})
		return attached.HijackedResponse, err
	})
	if err != nil {
		return nil, err
	}
	c.rememberConsole(x.marker, user)

	found, err := x.awaitStart(ctx)
	if err == nil && found.PID == 0 {
		err = errNotStarted(s, e.Argv[0])
	}
	if err != nil {
		s.Close()
		return nil, err
	}

	x.session = s.begin(ctx, found.PID, found.ContainerID)
	return s, nil
}

// withOverrides returns a list of NAME=VALUE with the variables of a console, which replace those of the same names.
func withOverrides(environment []string, o *driver.Overrides) []string {
	own := valueOf(o).Environment
	environment = slices.DeleteFunc(slices.Clone(environment), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		_, isReplaced := own[name]
		return isReplaced
	})

	for _, name := range slices.Sorted(maps.Keys(own)) {
		environment = append(environment, name+"="+own[name])
	}
	return environment
}

// expandPort replaces $PORT in the arguments of a command, as in those of the instance.
func (c *container) expandPort(ctx context.Context, argv []string) ([]string, error) {
	if len(argv) == 0 {
		return nil, fsm.Errorf(fsm.Invalid, "instance", c.id, "no command to execute")
	}
	found, err := c.inspect(ctx)
	if err != nil {
		return nil, err
	}

	argv = slices.Clone(argv)
	for _, entry := range found.Config.Env {
		if text, is := strings.CutPrefix(entry, "PORT="); is {
			port, _ := strconv.Atoi(text) // the driver has set it
			driver.ExpandPort(argv[1:], port)
		}
	}
	return argv, nil
}

func sizeOf(c driver.Console) client.ConsoleSize {
	if !c.Terminal {
		return client.ConsoleSize{}
	}
	return client.ConsoleSize{Height: uint(c.Rows), Width: uint(c.Columns)}
}

// errNotStarted quotes the engine, which reports a failed start as the command's output.
func errNotStarted(s *session, command string) error {
	var said bytes.Buffer
	_, _ = s.Wait(&said, &said)
	return fsm.Errorf(fsm.Invalid, "command", command, "cannot be started: %.400s", strings.ToValidUTF8(strings.TrimSpace(said.String()), "")).
		WithHint("the program, and any user that you name, must exist in the image")
}

// execTarget is a command inside a container.
type execTarget struct {
	container *container
	id        string
	// marker is the environment entry of its processes.
	marker string
	// user is what the engine was told; empty for the container's.
	user string
	// session is the ID of its session inside the container, if known.
	session string
}

func (x *execTarget) inspect(ctx context.Context) (found client.ExecInspectResult, err error) {
	err = x.container.engine.call(ctx, func(ctx context.Context, api *client.Client) (err error) {
		found, err = api.ExecInspect(ctx, x.id, client.ExecInspectOptions{})
		return err
	})
	return found, err
}

// awaitStart returns when the command has a process, or has failed to get one.
func (x *execTarget) awaitStart(ctx context.Context) (client.ExecInspectResult, error) {
	for {
		found, err := x.inspect(ctx)
		if err != nil || found.PID != 0 || (!found.Running && found.ExitCode != 0) {
			return found, err
		}
		async.Sleep(ctx, waitPause)
	}
}

func (x *execTarget) exit(ctx context.Context) (*driver.Exit, error) {
	found, err := x.inspect(ctx)
	switch {
	case isNotFound(err):
		return &driver.Exit{Note: "its instance has stopped", At: time.Now()}, nil
	case err != nil || found.Running || (found.PID == 0 && found.ExitCode == 0):
		return nil, err
	}
	return &driver.Exit{Known: true, Code: found.ExitCode, At: time.Now()}, nil
}

func (x *execTarget) resize(ctx context.Context, api *client.Client, rows, columns uint) error {
	_, err := api.ExecResize(ctx, x.id, client.ExecResizeOptions{Height: rows, Width: columns})
	return err
}

// kill waits for the end of a pause, because the engine starts no command in a paused container.
func (x *execTarget) kill(ctx context.Context) error {
	x.container.pauseMu.Lock()
	defer x.container.pauseMu.Unlock()

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), briefly)
	defer cancel()
	return x.container.killConsole(ctx, x.marker, x.session, x.user)
}

func (x *execTarget) forget() { x.container.forgetConsole(x.marker) }

// killConsole kills a command from inside its container, if that has a shell. The engine has no call for it. It runs as the
// command's user, because another user could neither find nor signal its processes.
func (c *container) killConsole(ctx context.Context, marker, session, user string) error {
	return c.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		created, err := api.ExecCreate(ctx, c.name, client.ExecCreateOptions{Cmd: watchdog.KillCommand(marker, session), User: user})
		if err != nil {
			return err
		}
		_, err = api.ExecStart(ctx, created.ID, client.ExecStartOptions{Detach: true})
		return err
	})
}

func (c *container) rememberConsole(marker, user string) {
	c.edit(func(r *record) {
		r.Consoles = append(slices.Clone(r.Consoles), marker)
		if user == "" {
			return
		}

		users := map[string]string{marker: user}
		maps.Copy(users, r.ConsoleUsers)
		r.ConsoleUsers = users
	})
}

func (c *container) forgetConsole(marker string) {
	if !c.hasEnded() { // or its record may have been removed
		c.edit(func(r *record) {
			r.Consoles = slices.DeleteFunc(slices.Clone(r.Consoles), func(m string) bool { return m == marker })
			r.ConsoleUsers = maps.Clone(r.ConsoleUsers)
			delete(r.ConsoleUsers, marker)
		})
	}
}

// killStaleConsoles kills the commands that an earlier driver has left in its containers.
func (d *Driver) killStaleConsoles() {
	for _, c := range d.containers {
		for _, marker := range c.current().Consoles {
			d.tasks.Go(func() {
				_ = c.killConsole(d.life, marker, "", c.current().ConsoleUsers[marker]) // its watchdog has tried from outside
				c.forgetConsole(marker)
			})
		}
	}
}

// containerTarget is the command of a container that was started with a console.
type containerTarget struct{ container *container }

func (t containerTarget) exit(ctx context.Context) (*driver.Exit, error) {
	found, err := t.container.inspect(ctx)
	switch {
	case isNotFound(err):
		return &driver.Exit{Note: "its container was removed", At: time.Now()}, nil
	case err != nil:
		return nil, err
	}
	return found.exit(), nil
}

func (t containerTarget) resize(ctx context.Context, api *client.Client, rows, columns uint) error {
	_, err := api.ContainerResize(ctx, t.container.name, client.ContainerResizeOptions{Height: rows, Width: columns})
	return err
}

func (t containerTarget) kill(ctx context.Context) error { return t.container.signal(ctx, "KILL") }

func (containerTarget) forget() {}

// describeConsole gives a container the input and output of a console. It gets no log, which would keep what a terminal echoes.
func describeConsole(req *client.ContainerCreateOptions, c *driver.Console) {
	if c == nil {
		return
	}

	config := req.Config
	config.Env = withOverrides(append(config.Env, c.Variables(rand.Text())...), c.Overrides)
	config.Tty = c.Terminal
	config.OpenStdin, config.StdinOnce = true, true
	config.AttachStdin, config.AttachStdout, config.AttachStderr = true, true, true

	size := sizeOf(*c)
	req.HostConfig.ConsoleSize = [2]uint{size.Height, size.Width}
	req.HostConfig.LogConfig.Type, req.HostConfig.LogConfig.Config = "none", nil
}

// start starts a created container. One with a console is attached first, so that none of its output is lost.
func (d *Driver) start(ctx context.Context, c *container, console *driver.Console) error {
	d.startsAsked.Store(c.id, true)
	start := func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerStart(ctx, c.name, client.ContainerStartOptions{})
		return err
	}
	if console == nil {
		return d.launchCall(ctx, c, start)
	}

	s, err := d.newSession(ctx, *console, containerTarget{c}, func(ctx context.Context, api *client.Client) (client.HijackedResponse, error) {
		attached, err := api.ContainerAttach(ctx, c.name, client.ContainerAttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true, DetachKeys: detachKeys})
		return attached.HijackedResponse, err
	})
	if err != nil {
		return err
	}

	var found client.ContainerInspectResult
	err = d.engine.call(ctx, func(ctx context.Context, api *client.Client) (err error) {
		if err := start(ctx, api); err != nil {
			return err
		}
		found, err = api.ContainerInspect(ctx, c.name, client.ContainerInspectOptions{})
		return err
	})
	if err != nil {
		s.Close()
		return err
	}

	s.begin(ctx, valueOf(found.Container.State).Pid, found.Container.ID)
	c.console.Store(s)
	return nil
}

// AttachConsole implements [driver.Consoles].
func (d *Driver) AttachConsole(id string) (driver.Session, error) {
	c, err := d.get(id)
	if err != nil {
		return nil, err
	}

	s := c.console.Swap(nil)
	if s == nil {
		return nil, fsm.Errorf(fsm.Conflict, "instance", id, "has no console to attach to")
	}
	return s, nil
}

// hijack makes a request whose connection becomes a command's input and output, and also returns the socket below it.
func (e engine) hijack(ctx context.Context, do attachRequest) (client.HijackedResponse, *net.UnixConn, error) {
	var newest atomic.Pointer[net.UnixConn] // the client dials for a hijacked request, and that is its last
	dial := client.WithDialContext(func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", e.socket)
		if socket, is := conn.(*net.UnixConn); is {
			newest.Store(socket)
		}
		return conn, err
	})

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	api, err := e.connect(ctx, dial)
	if err != nil {
		return client.HijackedResponse{}, nil, unavailable("is not responding: %v", err)
	}
	defer api.Close() //nolint:errcheck // it only closes idle connections

	attached, err := do(ctx, api)
	return attached, newest.Load(), engineError(err)
}

// attachRequest attaches to a command.
type attachRequest func(ctx context.Context, api *client.Client) (client.HijackedResponse, error)

// innerPID returns the number that a process of a container has inside it, or "" if this node cannot see that process.
// The engine's numbers mean nothing to a node in another PID namespace.
func innerPID(pid int, containerID string) string {
	dir := "/proc/" + strconv.Itoa(pid)
	cgroup, cgroupErr := os.ReadFile(dir + "/cgroup")
	status, statusErr := os.ReadFile(dir + "/status")
	if cmp.Or(cgroupErr, statusErr) != nil || containerID == "" || !bytes.Contains(cgroup, []byte(containerID)) {
		return ""
	}

	for line := range strings.Lines(string(status)) {
		if numbers := strings.Fields(line); len(numbers) > 2 && numbers[0] == "NSpid:" {
			return numbers[len(numbers)-1]
		}
	}
	return ""
}
