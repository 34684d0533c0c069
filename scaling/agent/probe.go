package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/mysqlprobe"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// maxProbeHeader is how much of an answer's headers is read.
const maxProbeHeader = 16 << 10

// proxyPatience is how long a container engine's proxy gets to close a connection that it cannot pass on.
const proxyPatience = 250 * time.Millisecond

// userAgent is how a check names itself.
const userAgent = "paceline-health-check"

// prober asks instances whether they can serve. A check goes to the address
// that the driver gave the instance and nowhere else: no proxy, no redirect.
type prober struct {
	slots chan struct{}
	// questions are the slots of checks that the leader asks for: instances
	// that hang elsewhere must not hold up the checks of this node's own.
	questions chan struct{}
	// late are the slots of checks that go on beyond their timeout.
	late  chan struct{}
	mysql mysqlprobe.Prober
	// shortage is the newest that has kept a check from running; nil for none.
	shortage atomic.Pointer[seenShortage]
}

type seenShortage struct {
	cause error
	at    time.Time
}

func newProber() *prober {
	return &prober{
		slots: make(chan struct{}, maxChecks), late: make(chan struct{}, maxLateChecks),
		questions: make(chan struct{}, maxQuestions),
	}
}

func (p *prober) close() {
	p.mysql.Close()
}

// probeFunc runs one check. status is that of the response to an http check, and otherwise 0.
type probeFunc func(context.Context) (status int, err error)

// probe returns the check of an instance as a function.
func (p *prober) probe(d driver.Driver, st driver.Status, c fsm.HealthCheck) probeFunc {
	ask := p.check(d, st, c)
	return func(ctx context.Context) (int, error) { return p.inTurn(ctx, p.slots, ask) }
}

// inTurn makes a check when it is one of the few that run at once.
func (p *prober) inTurn(ctx context.Context, slots chan struct{}, ask probeFunc) (status int, err error) {
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return 0, notChecked(errors.New("too many health checks are queued"))
	}

	status, err = ask(ctx)
	if cause := shortage.Cause(err); cause != nil {
		p.shortage.Store(&seenShortage{cause: cause, at: time.Now()})
		return 0, notChecked(cause)
	}
	return status, err
}

func (p *prober) check(d driver.Driver, st driver.Status, c fsm.HealthCheck) probeFunc {
	if c.Type == fsm.CheckExec {
		return func(ctx context.Context) (int, error) { return 0, p.exec(ctx, d, st, c) }
	}

	if c.Type == fsm.CheckTCP {
		return p.tcpCheck(st, c, d.Name() == fsm.DriverDocker)
	}
	return func(ctx context.Context) (int, error) {
		status, err := p.ask(ctx, st.Address, c, false)
		return status, withPort(err, portName(st, c))
	}
}

// tcpCheck stops connecting to an instance that has greeted like MySQL, for as long as its socket is seen to listen:
// such a server logs every connection without a login.
func (p *prober) tcpCheck(st driver.Status, c fsm.HealthCheck, proxied bool) probeFunc {
	addr := checkedAddress(st.Address, c)
	p.mysql.Forget(addr)

	return func(ctx context.Context) (int, error) {
		if p.mysql.Knows(addr) && mysqlprobe.Listens(st.PID, listeningPort(st, addr, proxied)) {
			return 0, nil
		}
		return 0, withPort(p.tcp(ctx, addr, c, proxied), portName(st, c))
	}
}

// listeningPort returns the port in an instance's own network to which one of its addresses leads; 0 if that is unknown.
func listeningPort(st driver.Status, addr string, proxied bool) int {
	_, text, _ := net.SplitHostPort(addr)
	port, _ := strconv.Atoi(text)
	if !proxied {
		return port
	}

	if st.Ports != nil {
		for _, published := range *st.Ports {
			if published.Node == port {
				return published.Container
			}
		}
	}
	return 0
}

func checkedAddress(addr string, c fsm.HealthCheck) string {
	if host, _, err := net.SplitHostPort(addr); err == nil && c.Port != 0 {
		return net.JoinHostPort(host, strconv.Itoa(c.Port))
	}
	return addr
}

// exec makes an exec check. While a container engine is away, its containers may have ended unseen, so one
// whose port is closed has failed.
func (p *prober) exec(ctx context.Context, d driver.Driver, st driver.Status, c fsm.HealthCheck) error {
	err := d.Exec(ctx, st.ID, c.Command)
	if !errors.Is(err, driver.ErrNotChecked) || d.Name() != fsm.DriverDocker {
		return err
	}

	_, portErr := p.ask(ctx, st.Address, fsm.HealthCheck{Type: fsm.CheckTCP, Timeout: c.Timeout}, true)
	if portErr == nil {
		return err
	}
	return fmt.Errorf("the Docker engine is not responding, and neither is %s: %w", portName(st, c), portErr)
}

// ask makes one check that goes over the network. If proxied, a container engine may accept in the instance's place.
func (p *prober) ask(ctx context.Context, addr string, c fsm.HealthCheck, proxied bool) (status int, err error) {
	addr = checkedAddress(addr, c)
	switch c.Type {
	case fsm.CheckHTTP:
		return checkHTTP(ctx, addr, c)
	case fsm.CheckTCP:
		return 0, p.tcp(ctx, addr, c, proxied)
	case fsm.CheckGRPC:
		return 0, checkGRPC(ctx, addr, c.Service)
	}
	return 0, fmt.Errorf("check type %q is not a network check", c.Type)
}

// noResponse is the error of a check that got no response in its protocol, perhaps because it tried the wrong port.
type noResponse struct {
	error
	// advice is the likely remedy, or empty.
	advice string
}

// Error implements error.
func (e noResponse) Error() string { return e.sentence("") }

// Unwrap returns the cause.
func (e noResponse) Unwrap() error { return e.error }

func (e noResponse) sentence(where string) string {
	if e.advice == "" {
		return e.error.Error() + where
	}
	return e.error.Error() + where + "; " + e.advice
}

// withPort adds the port to the error of a check that got no response, and returns other errors as they are.
func withPort(err error, port string) error {
	failure, ok := errors.AsType[noResponse](err)
	if !ok || shortage.Is(err) {
		return err
	}

	output, _ := splitOutput(err)
	return &driver.OutputError{Err: errors.New(failure.sentence(" on " + port)), Output: output}
}

// portName names the port that a check tries.
func portName(st driver.Status, c fsm.HealthCheck) string {
	if c.Port != 0 {
		return fmt.Sprintf("port %d", c.Port)
	}
	if st.PortName != "" {
		return st.PortName
	}

	_, port, err := net.SplitHostPort(st.Address)
	if err != nil {
		return fmt.Sprintf("address %q", st.Address)
	}
	return "port " + port
}

// tcp connects. If proxied, the other side must then send something, or keep the connection for a moment.
func (p *prober) tcp(ctx context.Context, addr string, check fsm.HealthCheck, proxied bool) error {
	c, err := dialInstance(ctx, "tcp", addr)
	if err != nil {
		return brief(ctx, err)
	}
	if !proxied {
		p.mysql.Leave(c, addr)
		return nil
	}

	if p.mysql.Hold(c, addr, min(proxyPatience, check.Timeout.Std()/2)) != nil {
		return noResponse{errors.New("the connection was closed immediately"), "the program is still starting, or does not listen on 0.0.0.0 at the container's port"}
	}
	return nil
}

// statusText names a status by its code. The words in the response are the instance's own.
func statusText(code int) string {
	return strings.TrimSpace(fmt.Sprintf("%d %s", code, http.StatusText(code)))
}

// brief says what is wrong without the layers of a network error. Errors of the protocol can
// quote the response, so they count as output.
func brief(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return noResponse{error: errors.New("timed out")}
	}

	_, ofNetwork := errors.AsType[*net.OpError](err)
	for inner := err; inner != nil; inner = errors.Unwrap(inner) {
		err = inner
	}
	if ofNetwork || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return noResponse{error: err}
	}
	return &driver.OutputError{Err: noResponse{error: errors.New("sent no valid response")}, Output: err.Error()}
}
