package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// setup is how a section wants its proxy.
type setup struct {
	// sticky: a cookie that the proxy inserts keeps clients to an origin.
	sticky bool
	// retry: a request that an origin broke is tried again on another one.
	retry bool
	// dynamic: origins come and go while requests run.
	dynamic bool
	// clients is how many connections it has to hold.
	clients int
	// certificates is how many hosts it serves over TLS, each with its own; 0 for plain HTTP.
	certificates int
	// certs are those, once the stage has issued them.
	certs *certificates
}

// proxy is a kind of proxy that can be measured.
type proxy interface {
	name() string
	// version runs the program; an error says that it cannot be measured.
	version() (string, error)
	// lacks says what of a setup it cannot do, or nothing.
	lacks(s setup) string
	// fronts reports whether the node that runs the origins is the proxy.
	fronts() bool
	// start runs it in front of the fleet's origins.
	start(ctx context.Context, dir string, f *fleet, s setup) (*front, error)
}

// front is a running proxy.
type front struct {
	addr string
	proc *proc // nil when it is the fleet's node
	pids []int
	// follow tells the proxy which origins there are now; nil when it knows.
	follow func([]instance) error
}

// stage is one proxy in front of fresh origins, for one measurement.
type stage struct {
	*front
	name    string
	fleet   *fleet
	dir     string
	certs   *certificates // nil for plain HTTP
	profile string        // the file for the node's CPU profile; empty for none
}

// openStage starts the origins and the proxy, and gives each its processors.
func openStage(ctx context.Context, o *routeOptions, p proxy, s setup) (*stage, error) {
	dir, err := os.MkdirTemp(o.dir, p.name()+"-")
	if err != nil {
		return nil, err
	}
	st := &stage{name: p.name(), dir: dir}
	if s.certificates > 0 {
		if st.certs, err = newCertificates(dir, s.certificates); err != nil {
			return nil, err
		}
		s.certs = st.certs
	}
	binary := o.paceline
	if own, ok := p.(*paceProxy); ok {
		binary = own.path
	}
	if st.fleet, err = launchFleet(ctx, o, binary, dir, p.fronts(), s.certs != nil); err != nil {
		return nil, err
	}
	if st.front, err = p.start(ctx, dir, st.fleet, s); err != nil {
		st.close()
		return nil, err
	}
	if err := st.ready(ctx); err != nil {
		defer st.close()
		if st.proc == nil {
			return nil, fmt.Errorf("%w\n%s", err, st.fleet.agent.lastLog())
		}
		return nil, fmt.Errorf("%w\n%s", err, st.proc.lastLog())
	}
	// The origins' node stays with the load unless it is the proxy: one that
	// only runs origins takes less than a hundredth of a processor.
	if err := pin(st.pids, o.cpus.proxy); err != nil {
		st.close()
		return nil, err
	}
	return st, nil
}

// ready waits until the proxy answers with an origin's answer, and finds its
// processes.
func (st *stage) ready(ctx context.Context) error {
	if err := st.awaitResponse(ctx); err != nil {
		return fmt.Errorf("%s does not answer at %s: %w", st.name, st.addr, err)
	}
	if st.proc == nil {
		st.pids = []int{st.fleet.agent.Pid()}
		return nil
	}
	st.pids = withChildren(st.proc.Pid())
	return nil
}

// rssMB is the proxy's resident memory, in millions of bytes.
func (st *stage) rssMB() (float64, error) {
	sum := 0.0
	for _, pid := range st.pids {
		m, err := residentMiB(pid)
		if err != nil {
			return 0, err
		}
		sum += m * (1 << 20) / 1e6
	}
	return sum, nil
}

// awaitResponse waits for an origin's response through the proxy, and for all of its certificates.
func (st *stage) awaitResponse(ctx context.Context) error {
	deadline := proxyDeadline
	if st.certs != nil && len(st.certs.hosts) > 1 {
		deadline = importDeadline
	}
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()

	if st.certs == nil {
		return poll(ctx, 5*time.Millisecond, func() bool { return answersOK("http://" + st.addr + "/") })
	}

	var last error
	err := poll(ctx, 20*time.Millisecond, func() bool {
		last = st.certs.servedAt(st.addr)
		return last == nil
	})
	return errors.Join(err, last)
}

func (st *stage) close() {
	if st.front != nil && st.proc != nil {
		st.proc.stop()
	}
	st.fleet.stop()
	_ = os.RemoveAll(st.dir)
}

// runProxy starts a peer's process; the caller waits until it answers.
func runProxy(dir, name, binary, addr string, args ...string) (*front, error) {
	p := &proc{
		binary: binary, args: args, log: filepath.Join(dir, name+".log"),
		// Caddy keeps its own files below these; Go is to use one thread.
		env: []string{"HOME=" + dir, "XDG_CONFIG_HOME=" + dir, "XDG_DATA_HOME=" + dir, "GOMAXPROCS=1"},
	}
	if err := p.start(); err != nil {
		return nil, err
	}
	return &front{addr: addr, proc: p}, nil
}

// versionOf runs a program for the first line that it prints.
func versionOf(binary string, args ...string) (string, error) {
	text, err := outputOf(binary, args...)
	first, _, _ := strings.Cut(text, "\n")
	return strings.TrimSpace(first), err
}

func outputOf(binary string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), attemptDeadline)
	defer cancel()
	text, err := exec.CommandContext(ctx, binary, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", binary, strings.Join(args, " "), err)
	}
	return string(text), nil
}

// fullHelpOf returns a command's help with all its flags. The binary may be of a release without --help-all.
func fullHelpOf(binary, command string) (string, error) {
	help, err := outputOf(binary, command, "--help")
	if err != nil || !strings.Contains(help, "--help-all") {
		return help, err
	}
	return outputOf(binary, command, "--help-all")
}

// loopback is a free address for a proxy to listen on.
func loopback() (string, error) {
	ports, err := freePorts(1)
	if err != nil {
		return "", err
	}
	return local(ports[0]), nil
}

// paceProxy is the proxy of this repository: the node that runs the origins,
// with its traffic listener on, and a service in the group.
type paceProxy struct{ system, path string }

func (p *paceProxy) name() string       { return p.system }
func (p *paceProxy) fronts() bool       { return true }
func (p *paceProxy) lacks(setup) string { return "" }

func (p *paceProxy) version() (string, error) {
	help, err := fullHelpOf(p.path, "agent")
	if err != nil {
		return "", err
	}
	if !strings.Contains(help, "--traffic-addr") {
		return "", errors.New("this binary has no proxy (its agent knows no --traffic-addr)")
	}
	return versionOf(p.path, "version")
}

func (p *paceProxy) start(ctx context.Context, _ string, f *fleet, s setup) (*front, error) {
	service := map[string]any{"balancer": map[string]any{"policy": "round_robin"}}
	if s.sticky {
		service["stickiness"] = map[string]any{"strategy": "sticky"}
	}
	if s.certs != nil {
		return &front{addr: f.https}, supplyCertificates(ctx, f, s.certs, service)
	}
	return &front{addr: f.traffic}, f.put(ctx, service)
}

// supplyCertificates gives the first host to the origins' service. A service has one certificate, so each
// other host gets a group of its own, without instances: a handshake needs none.
func supplyCertificates(ctx context.Context, f *fleet, certs *certificates, service map[string]any) error {
	for i, host := range certs.hosts {
		name, _, _ := strings.Cut(host, ".")
		err := f.call(ctx, http.MethodPut, "/v1/secrets/"+name, certs.bundles[i], nil)
		if err != nil {
			return err
		}

		service["hosts"] = []string{host}
		service["https"] = map[string]any{"secret": name}
		if i == 0 {
			err = f.put(ctx, service)
		} else {
			err = putEmptyGroup(ctx, f, host, service)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// putEmptyGroup creates a group without instances, named after the first label of its host.
func putEmptyGroup(ctx context.Context, f *fleet, host string, service map[string]any) error {
	name, _, _ := strings.Cut(host, ".")
	group := map[string]any{"template": "origin", "minSize": 0, "maxSize": 1, "desired": 0, "service": service}
	return f.call(ctx, http.MethodPut, "/v1/groups/"+name, group, nil)
}

// cookieOf asks for a page and returns the cookie that came with it.
func cookieOf(cli *http.Client, url string) (string, error) {
	res, err := cli.Get(url)
	if err != nil {
		return "", err
	}
	defer func() { _ = res.Body.Close() }()
	cookies := res.Cookies()
	if res.StatusCode != http.StatusOK || len(cookies) != 1 {
		return "", fmt.Errorf("%s: status %d with %d cookies, want one", url, res.StatusCode, len(cookies))
	}
	return cookies[0].Name + "=" + cookies[0].Value, nil
}
