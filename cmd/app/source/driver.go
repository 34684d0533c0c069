package source

import (
	"context"
	"net"
	"net/http"
	"regexp"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/linger"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	driverName = "dev"
	loopback   = "127.0.0.1"
)

// tokenCharacters matches what a token consists of.
var tokenCharacters = regexp.MustCompile(`^[\w-]+$`)

// relayDriver runs one instance of each program's group, which is a port that leads to its relay. It starts no process. Anybody can
// write a template, so nothing of a [driver.Spec] but its ID and its token reaches a child.
type relayDriver struct {
	programs *Programs

	mu        sync.Mutex
	instances map[string]*instance
	// running has the instances that have not ended, by group, and started fires at each new one.
	running map[string]*instance
	started async.Signal
}

// instance is a launch of a group's instance. Its driver's mutex guards status.
type instance struct {
	id, token string
	program   *Program
	status    driver.Status
	server    *http.Server
	ended     chan struct{}
}

// Name implements [driver.Driver].
func (d *relayDriver) Name() string { return driverName }

// Start implements [driver.Driver].
func (d *relayDriver) Start(_ context.Context, s driver.Spec) (driver.Status, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i := d.instances[s.ID]; i != nil && d.isRunning(i) {
		return i.status, nil
	}
	if err := d.admit(s); err != nil {
		return driver.Status{}, err
	}

	listener, err := net.Listen("tcp", net.JoinHostPort(loopback, "0"))
	if err != nil {
		return driver.Status{}, fsm.Errorf(fsm.Unavailable, "driver", driverName, "cannot listen: %v", err)
	}

	i := &instance{id: s.ID, token: tokenOf(s), program: d.programs.Find(s.Group), ended: make(chan struct{})}
	handler := checkTurns(s.Environment[durablekeys.TurnSecretVariable], i.program.turnSecret, i.program.relay)
	i.server = newServer(refusePages(listener.Addr().String(), handler))
	i.status = driver.Status{
		ID: s.ID, Group: s.Group, Term: s.Term, Phase: driver.Running, Address: listener.Addr().String(), StartedAt: time.Now(),
		Limits: "none: the program runs from its source",
	}
	go func() { _ = i.server.Serve(listener) }() // until Stop

	d.instances[s.ID], d.running[s.Group] = i, i
	d.started.Fire()
	return i.status, nil
}

func (d *relayDriver) isRunning(i *instance) bool { return d.running[i.program.group] == i }

// admit refuses every instance but those that dev has asked for.
func (d *relayDriver) admit(s driver.Spec) error {
	namesProgram := s.Command != "" || len(s.Args) > 0 || s.ArtifactDir != "" || s.Image != ""
	switch {
	case d.instances[s.ID] != nil:
		return fsm.Errorf(fsm.Conflict, "instance", s.ID, "has already run")
	case d.programs.Find(s.Group) == nil || namesProgram:
		return fsm.Errorf(fsm.Forbidden, "driver", driverName, "runs only the programs that paceline dev was started with (%s); a template cannot name another", abridge(d.programs.Groups()))
	case d.running[s.Group] != nil:
		return fsm.Errorf(fsm.Invalid, "driver", driverName, "runs only one instance of group %s", s.Group)
	}
	return driver.CheckID(s.ID)
}

// tokenOf returns an instance's token; "" if its template has put anything else into that variable.
func tokenOf(s driver.Spec) string {
	token := s.Environment[tokenVariable]
	if !fsm.IsInstanceToken(token) || !tokenCharacters.MatchString(token) {
		return ""
	}
	return token
}

func newServer(handler http.Handler) *http.Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true)
	return &http.Server{
		Handler: linger.Handler(handler), Protocols: protocols, ReadHeaderTimeout: time.Minute, ErrorLog: silentLog,
		DisableClientPriority: true, // the proxy's connection carries the requests of all clients
	}
}

// current returns a group's running instance or nil, and a channel that is closed at the next start of any.
func (d *relayDriver) current(group string) (*instance, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.running[group], d.started.Wait()
}

// Stop implements [driver.Driver]. The program follows when it sees that its instance has ended.
func (d *relayDriver) Stop(_ context.Context, id string, s driver.StopSpec) (driver.Status, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := d.instances[id]
	if i == nil {
		return driver.Status{}, driver.Unknown(id)
	}
	if !d.isRunning(i) {
		return i.status, nil
	}
	if err := driver.Fence(id, s.Term, i.status.Term); err != nil {
		return driver.Status{}, err
	}

	_ = i.server.Close() // its error is that of the listener, which is gone either way
	i.status.Phase, i.status.Exit = driver.Ended, &driver.Exit{Known: true, At: time.Now()}
	delete(d.running, i.program.group)
	close(i.ended)
	return i.status, nil
}

// Wait implements [driver.Driver].
func (d *relayDriver) Wait(ctx context.Context, id string) (driver.Status, error) {
	i, err := d.find(id)
	if err != nil {
		return driver.Status{}, err
	}

	select {
	case <-i.ended:
		return i.status, nil // which no longer changes
	case <-ctx.Done():
		return driver.Status{}, ctx.Err()
	}
}

func (d *relayDriver) find(id string) (*instance, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i := d.instances[id]; i != nil {
		return i, nil
	}
	return nil, driver.Unknown(id)
}

// List implements [driver.Driver].
func (d *relayDriver) List(context.Context) (list []driver.Status, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, i := range d.instances {
		list = append(list, i.status)
	}
	return list, nil
}

// Stats implements [driver.Driver]. The program is not measured.
func (d *relayDriver) Stats(context.Context, string) (driver.Usage, error) {
	return driver.Usage{}, fsm.Errorf(fsm.Unavailable, "driver", driverName, "does not measure its program")
}

// Logs implements [driver.Driver]. An instance has its program's whole output.
func (d *relayDriver) Logs(_ context.Context, id string, q driver.LogQuery) (driver.LogChunk, error) {
	i, err := d.find(id)
	if err != nil {
		return driver.LogChunk{}, err
	}
	return i.program.terminal.read(q), nil
}

// Exec implements [driver.Driver]. It refuses, because the command would come from the API.
func (d *relayDriver) Exec(context.Context, string, []string) error {
	return fsm.Errorf(fsm.Forbidden, "driver", driverName, "runs no commands")
}

// Remove implements [driver.Driver].
func (d *relayDriver) Remove(_ context.Context, id string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i := d.instances[id]; i != nil && d.isRunning(i) {
		return fsm.Errorf(fsm.Conflict, "instance", id, "is still running")
	}
	delete(d.instances, id)
	return nil
}

// Close implements [driver.Driver]. The instance runs on, for a node that starts again in this process.
func (d *relayDriver) Close() error { return nil }
