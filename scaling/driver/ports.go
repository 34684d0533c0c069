package driver

import (
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"sync"
	"syscall"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/shortage"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// Ports gives every instance a port of its own.
//
// A port is held by a socket in the abstract namespace, whose name says
// address and port. That namespace belongs to the network namespace, as ports
// do, so that two nodes on one machine do not give the same port away in the
// time before the instance listens; and the kernel lets go of it when the node
// dies, by which time the instance itself has the port.
type Ports struct {
	host     string
	min, max int

	mu   sync.Mutex
	next int
	held map[int]net.Listener
}

// NewPorts hands out the ports from low to high of a host; begin chooses the first.
func NewPorts(host string, low, high, begin int) *Ports {
	return &Ports{host: host, min: low, max: high, next: begin % (high - low + 1), held: map[int]net.Listener{}}
}

// Take reserves a free port, or the fixed one. The remedy for an error is in its message, because an instance's reason has no hint.
func (p *Ports) Take(fixed int) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if fixed != 0 {
		err := p.free(fixed)
		if fault := p.nodeFault(err); fault != nil {
			return 0, fault
		}
		if errors.Is(err, os.ErrPermission) {
			return 0, fsm.Errorf(fsm.Forbidden, "port", strconv.Itoa(fixed),
				"requires CAP_NET_BIND_SERVICE, which this node lacks; grant it, or omit networking.port and listen on $PORT")
		}
		if err != nil || !p.hold(fixed) {
			return 0, fsm.Errorf(fsm.Unavailable, "port", strconv.Itoa(fixed),
				"is in use on %s; omit networking.port and listen on $PORT, or run at most one instance of the template per node", p.host)
		}
		return fixed, nil
	}
	size := p.max - p.min + 1
	for range size {
		port := p.min + p.next
		p.next = (p.next + 1) % size

		err := p.free(port)
		if fault := p.nodeFault(err); fault != nil {
			return 0, fault
		}
		if err == nil && p.hold(port) {
			return port, nil
		}
	}
	return 0, fsm.Errorf(fsm.Exhausted, "port", "", "%s %d to %d on %s; give the node a larger --instance-ports", phrase.NoFreePort, p.min, p.max, p.host)
}

// nodeFault explains an error of listening that no other port would avoid; nil for other errors.
func (p *Ports) nodeFault(err error) error {
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fsm.Errorf(fsm.Unavailable, "", "", "the node's machine %s %s, as behind NAT; set --instance-address to one of its own", phrase.AddressMissing, p.host)
	}
	if cause := shortage.Cause(err); cause != nil {
		return fsm.Errorf(fsm.Exhausted, "", "", "the node cannot open a port: %v", cause)
	}
	return nil
}

// Adopt reserves the port of an instance that runs already, and so may listen
// on it.
func (p *Ports) Adopt(port int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, taken := p.held[port]; !taken && port != 0 && !p.hold(port) {
		p.held[port] = nil // held by somebody else's name; still not ours to give away
	}
}

// Release gives a port back.
func (p *Ports) Release(port int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.drop(port)
}

func (p *Ports) drop(port int) {
	if l := p.held[port]; l != nil {
		_ = l.Close()
	}
	delete(p.held, port)
}

// Close gives every port back.
func (p *Ports) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for port := range p.held {
		p.drop(port)
	}
}

// hold reserves a port among the nodes of this machine.
func (p *Ports) hold(port int) bool {
	if runtime.GOOS != "linux" { // no abstract namespace: the nodes of one machine need separate ranges
		p.held[port] = nil
		return true
	}

	l, err := net.Listen("unix", fmt.Sprintf("@paceline/port/%s:%d", p.host, port))
	if err != nil {
		return false
	}
	p.held[port] = l
	return true
}

// free returns nil if a port is nobody's.
func (p *Ports) free(port int) error {
	if _, taken := p.held[port]; taken {
		return syscall.EADDRINUSE
	}
	l, err := net.Listen("tcp", net.JoinHostPort(p.host, strconv.Itoa(port)))
	if err != nil {
		return err
	}
	return l.Close()
}

// portInArg is how an argument names the instance's port, as a shell would.
var portInArg = regexp.MustCompile(`\$PORT\b|\$\{PORT\}`)

// ExpandPort puts the port in the place of $PORT and ${PORT}, for programs that
// take it as an argument: no shell does it. Nothing else is expanded.
func ExpandPort(args []string, port int) {
	for n, arg := range args {
		args[n] = portInArg.ReplaceAllLiteralString(arg, strconv.Itoa(port))
	}
}
