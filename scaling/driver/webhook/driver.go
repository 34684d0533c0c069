// Package webhook orders machines from a provisioner, by signed HTTP calls.
//
// The driver stores nothing, and lists the machines of the whole cluster, so that
// any node can take one over. docs/reference/containers.md describes the protocol.
package webhook

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	minKey         = 32
	maxConnections = 16
	// startAttempts is how often a start is sent that gets no usable answer.
	startAttempts = 3
)

// Config is what the node's operator decides.
type Config struct {
	// URL is https://host/path, or unix:///path of a socket. Orders carry secrets, and any
	// instance could listen on a free port of its host, so there is no plain HTTP.
	URL string
	Key []byte
	// Roots vouch for the provisioner's certificate; nil for those of the system.
	Roots *x509.CertPool
	// Cluster returns the cluster's id.
	Cluster func() string
	// Timeout bounds one call; 10 s by default.
	Timeout time.Duration
	// Poll is the time between two questions about a machine; 2 s by default.
	Poll time.Duration
}

// Driver is the [driver.Driver] for machines. A machine that still boots is Running, without an address.
type Driver struct {
	cfg    Config
	base   *url.URL
	client *http.Client
	local  bool // the provisioner is on this host
	opened time.Time
	listed atomic.Pointer[time.Time] // when a list last succeeded
}

// New returns a driver. The provisioner need not run yet.
func New(cfg Config) (*Driver, error) {
	cfg.Timeout, cfg.Poll = cmp.Or(cfg.Timeout, 10*time.Second), cmp.Or(cfg.Poll, 2*time.Second)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: cfg.Roots}, TLSHandshakeTimeout: cfg.Timeout, MaxConnsPerHost: maxConnections, IdleConnTimeout: time.Minute}
	d := &Driver{cfg: cfg, opened: time.Now(), client: &http.Client{
		Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	switch u, err := url.Parse(cfg.URL); {
	case len(cfg.Key) < minKey:
		return nil, fsm.Errorf(fsm.Invalid, "webhook key", "", "is %d bytes long, but must be at least %d; create one with `paceline keygen webhook.key`", len(cfg.Key), minKey)
	case err == nil && u.Scheme == "https" && u.Host != "":
		d.base, d.local = u, u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
	case err == nil && u.Scheme == "unix" && u.Host == "" && u.Path != "":
		d.base, d.local = &url.URL{Scheme: "http", Host: "provisioner"}, true
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", u.Path)
		}
	default:
		return nil, fsm.Errorf(fsm.Invalid, "webhook URL", "", "must be https://HOST/PATH or unix:///PATH, because requests contain secrets")
	}
	return d, nil
}

// Name implements [driver.Driver].
func (d *Driver) Name() string { return fsm.DriverWebhook }

// Start implements [driver.Driver]. After an Unavailable error the machine may exist: the caller has to stop it.
func (d *Driver) Start(ctx context.Context, s driver.Spec) (driver.Status, error) {
	if err := driver.CheckID(s.ID); err != nil {
		return driver.Status{}, err
	}
	if _, err := d.List(ctx); err != nil { // nothing is ordered that could not be found again
		return driver.Status{}, err
	}
	o := order{
		ID: s.ID, Term: s.Term, Group: s.Group, Zone: s.Zone, Image: s.Image, InstanceType: s.InstanceType, Resources: s.Resources, UserData: s.UserData,
		SecurityGroups: s.SecurityGroups, Command: s.Command, Args: s.Args, Port: s.Port, Environment: s.Environment, Files: s.Files,
	}
	for attempt := 1; ; attempt++ {
		st, err := d.send(ctx, "start", o)
		if err == nil && st.Phase == driver.Ended {
			return driver.Status{}, fsm.Errorf(fsm.Conflict, "instance", s.ID, "has already run and cannot be restarted: %s", st.Reason())
		}
		if fsm.KindOf(err) != fsm.Unavailable || attempt == startAttempts || !async.Sleep(ctx, d.cfg.Poll) {
			return st, err
		}
	}
}

// send makes a call that is answered with its machine.
func (d *Driver) send(ctx context.Context, action string, o order) (driver.Status, error) {
	var m machine
	if err := d.call(ctx, action, o, &m); err != nil {
		return driver.Status{}, err
	}
	if m.ID != o.ID {
		return driver.Status{}, unavailable("responded to %s of machine %s with a different machine ID, %.64q", action, o.ID, m.ID)
	}
	st, err := m.status(d.local)
	if action == "start" && m.State == "running" && st.Address == "" {
		return driver.Status{}, unavailable("returned the private address %.64q; it must be the IP:PORT of another host", m.PrivateAddress)
	}
	return st, err
}

// Stop implements [driver.Driver].
func (d *Driver) Stop(ctx context.Context, id string, s driver.StopSpec) (driver.Status, error) {
	for {
		st, err := d.send(ctx, "stop", order{ID: id, Term: s.Term, Signal: s.Signal, TimeoutSeconds: s.Timeout.Seconds()})
		if err != nil || st.Phase == driver.Ended {
			return st, err
		}
		if !async.Sleep(ctx, d.cfg.Poll) {
			return st, ctx.Err()
		}
	}
}

// List implements [driver.Driver], for the machines of all nodes.
func (d *Driver) List(ctx context.Context) (all []driver.Status, _ error) {
	var answer struct{ Machines []machine }
	if err := d.call(ctx, "list", order{}, &answer); err != nil {
		if e, ok := errors.AsType[*fsm.Error](err); ok {
			e.Kind = fsm.Unavailable // a 404 here says nothing about a machine or a template
		}
		return nil, err
	}
	if answer.Machines == nil {
		return nil, unavailable(`responded to list without "machines"`)
	}
	for _, m := range answer.Machines {
		st, err := m.status(d.local)
		if err != nil {
			return nil, err
		}
		st.Adopted = st.StartedAt.Before(d.opened)
		all = append(all, st)
	}
	d.listed.Store(new(time.Now()))
	return all, nil
}

func (d *Driver) find(ctx context.Context, id string) (driver.Status, error) {
	st, ok, err := driver.Find(ctx, d, id)
	if err == nil && !ok {
		err = fsm.Errorf(fsm.NotFound, "instance", id, "is not known to the provisioner")
	}
	return st, err
}

// Wait implements [driver.Driver].
func (d *Driver) Wait(ctx context.Context, id string) (driver.Status, error) {
	for {
		st, err := d.find(ctx, id)
		if err != nil || st.Phase == driver.Ended {
			return st, err
		}
		if !async.Sleep(ctx, d.cfg.Poll) {
			return st, ctx.Err()
		}
	}
}

// Remove implements [driver.Driver]. The provisioner stops listing the machine, and still refuses its id.
func (d *Driver) Remove(ctx context.Context, id string) error {
	st, err := d.find(ctx, id)
	if err != nil {
		return err
	}
	if st.Phase != driver.Ended {
		return fsm.Errorf(fsm.Conflict, "instance", id, "is still running").WithHint("stop it first")
	}
	_, err = d.send(ctx, "stop", order{ID: id, Term: st.Term, Forget: true})
	return err
}

// Logs implements [driver.Driver].
func (d *Driver) Logs(ctx context.Context, id string, q driver.LogQuery) (driver.LogChunk, error) {
	var answer struct {
		Output []byte
		Offset int64
	}
	if err := d.call(ctx, "logs", order{ID: id}, &answer); err != nil {
		return driver.LogChunk{}, err
	}
	return driver.CutTail(answer.Output, max(0, answer.Offset), q), nil
}

// Stats implements [driver.Driver]: machines send their metrics to the API themselves.
func (d *Driver) Stats(_ context.Context, id string) (driver.Usage, error) {
	return driver.Usage{}, fsm.Errorf(fsm.NotOffered, "instance", id, "is a provisioned machine, whose usage nodes cannot measure")
}

// Exec implements [driver.Driver].
func (d *Driver) Exec(_ context.Context, id string, _ []string) error {
	return fsm.Errorf(fsm.NotOffered, "instance", id, "is a provisioned machine, on which nodes cannot run commands")
}

// Close implements [driver.Driver].
func (d *Driver) Close() error {
	d.client.CloseIdleConnections()
	return nil
}
