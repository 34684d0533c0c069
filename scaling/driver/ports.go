package driver

import (
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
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
	held map[int][]net.Listener
}

// NewPorts hands out the ports from low to high of a host; begin chooses the first.
func NewPorts(host string, low, high, begin int) *Ports {
	return &Ports{host: host, min: low, max: high, next: begin % (high - low + 1), held: map[int][]net.Listener{}}
}

// Take reserves a free port, or the fixed one. The remedy for an error is in its message, because an instance's reason has no hint.
func (p *Ports) Take(fixed int) (int, error) { return p.TakeAt(p.host, fixed) }

// TakeAt is [Ports.Take] for an instance that is told to listen on a host. It reserves the port on the node's host too,
// because the program may listen on all addresses.
func (p *Ports) TakeAt(host string, fixed int) (int, error) {
	hosts := slices.Compact([]string{p.host, host})

	p.mu.Lock()
	defer p.mu.Unlock()
	if fixed != 0 {
		err := p.free(fixed, hosts)
		if fault := p.nodeFault(err); fault != nil {
			return 0, fault
		}
		if errors.Is(err, os.ErrPermission) {
			return 0, fsm.Errorf(fsm.Forbidden, "port", strconv.Itoa(fixed),
				"requires CAP_NET_BIND_SERVICE, which this node lacks; grant it, or omit networking.port and listen on $PORT")
		}
		if err != nil || !p.hold(fixed, hosts) {
			return 0, fsm.Errorf(fsm.Unavailable, "port", strconv.Itoa(fixed),
				"is in use on %s; omit networking.port and listen on $PORT, or run at most one instance of the template per node", strings.Join(hosts, " or "))
		}
		return fixed, nil
	}
	size := p.max - p.min + 1
	for range size {
		port := p.min + p.next
		p.next = (p.next + 1) % size

		err := p.free(port, hosts)
		if fault := p.nodeFault(err); fault != nil {
			return 0, fault
		}
		if err == nil && p.hold(port, hosts) {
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
	if _, taken := p.held[port]; !taken && port != 0 && !p.hold(port, []string{p.host}) {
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
	for _, l := range p.held[port] {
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
func (p *Ports) hold(port int, hosts []string) bool {
	if runtime.GOOS != "linux" { // no abstract namespace: the nodes of one machine need separate ranges
		p.held[port] = nil
		return true
	}

	for _, host := range hosts {
		l, err := net.Listen("unix", fmt.Sprintf("@paceline/port/%s:%d", host, port))
		if err != nil {
			p.drop(port)
			return false
		}
		p.held[port] = append(p.held[port], l)
	}
	return true
}

// free returns nil if a port is nobody's.
func (p *Ports) free(port int, hosts []string) error {
	if _, taken := p.held[port]; taken {
		return syscall.EADDRINUSE
	}

	for _, host := range hosts {
		l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if err != nil {
			return err
		}
		_ = l.Close() // it has accepted nothing
	}
	return nil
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
