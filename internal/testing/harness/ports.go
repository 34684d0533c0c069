package harness

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// Loopback is the only loopback address that every system has.
const Loopback = "127.0.0.1"

// portSpan is the number of ports from its base on that a node, or "paceline dev", may use.
const portSpan = 100

// portRange is divided into slots of equal size. Whoever listens on a slot's last port owns the others.
type portRange struct{ first, slots, size int }

// Both ranges avoid the ports of internal services (17000 to 17999), of instances (from 20000), and
// those that systems give to outgoing connections. Browsers refuse port 10080.
var (
	blocks  = portRange{first: 10_100, slots: 69, size: portSpan}
	singles = portRange{first: 18_000, slots: 1000, size: 2}
)

// Block is a run of ports of 127.0.0.1 that no other user of this package gets, in any process,
// until it is released or this process ends.
type Block struct {
	// Base is the first port.
	Base int

	size  int // without the port of the lock
	lock  net.Listener
	taken int
}

// ReserveBlock reserves 99 ports, which are enough for a node or for "paceline dev".
func ReserveBlock() (*Block, error) { return blocks.reserve() }

// reserve begins at a random slot, so that a released port is rarely used again at once.
func (r portRange) reserve() (*Block, error) {
	start := rand.N(r.slots)
	for i := range r.slots {
		b := &Block{Base: r.first + (start+i)%r.slots*r.size, size: r.size - 1}
		if b.acquire() {
			return b, nil
		}
	}
	return nil, fmt.Errorf("no ports are free from %d to %d", r.first, r.first+r.slots*r.size-1)
}

// acquire takes the lock before it probes, so that it never occupies a port that another owner is about to use.
func (b *Block) acquire() bool {
	lock, err := net.Listen("tcp", hostPort(Loopback, b.Base+b.size))
	if err != nil {
		return false
	}
	b.lock = lock

	for i := range b.size {
		if !isFree(Loopback, b.Base+i) {
			b.Release()
			return false
		}
	}
	return true
}

// Release gives the ports back.
func (b *Block) Release() { _ = b.lock.Close() }

// Take returns the block's next n free ports. After the last it begins again with the first,
// so one block serves any number of clusters in turn. It is not safe for concurrent use.
func (b *Block) Take(n int) ([]int, error) {
	var ports []int
	for tries := 0; len(ports) < n; tries++ {
		if tries == b.size {
			return nil, fmt.Errorf("fewer than %d ports are free from %d to %d", n, b.Base, b.Base+b.size-1)
		}

		port := b.Base + b.taken%b.size
		b.taken++
		if isFree(Loopback, port) {
			ports = append(ports, port)
		}
	}
	return ports, nil
}

// PortBase reserves a [Block] until the test ends, and returns its first port.
func PortBase(tb testing.TB) int {
	tb.Helper()
	return blocks.reserveFor(tb)
}

// FreeAddr reserves one port of 127.0.0.1 for TCP and UDP until the test ends, and returns HOST:PORT.
func FreeAddr(tb testing.TB) string {
	tb.Helper()
	return hostPort(Loopback, singles.reserveFor(tb))
}

func (r portRange) reserveFor(tb testing.TB) int {
	tb.Helper()
	b, err := r.reserve()
	must(tb, err)

	tb.Cleanup(b.Release)
	return b.Base
}

// FreeIP reserves an address of 127.0.0.0/8 until the test ends, so that a node can use the default ports.
// It skips the test on a system that has only 127.0.0.1.
func FreeIP(tb testing.TB) string {
	tb.Helper()
	tier.RequireLoopbackRange(tb)

	for range 50 {
		// The machines of the local pool provider are below 127.64.0.0.
		ip := fmt.Sprintf("127.%d.%d.%d", 64+rand.N(191), rand.N(256), 1+rand.N(254))
		lock, err := net.Listen("tcp", hostPort(ip, defaultPortBase+portSpan-1))
		if err != nil {
			continue
		}

		tb.Cleanup(func() { _ = lock.Close() })
		if isFree(ip, defaultPortBase) {
			return ip
		}
	}

	tb.Fatal("no address of 127.0.0.0/8 is free; stop the program that listens on 0.0.0.0:7700 or 0.0.0.0:7799")
	return ""
}

// isFree reports whether a port can be bound for TCP and for UDP.
func isFree(ip string, port int) bool {
	tcp, err := net.Listen("tcp", hostPort(ip, port))
	if err != nil {
		return false
	}

	udp, err := net.ListenPacket("udp", hostPort(ip, port))
	if err == nil {
		err = udp.Close()
	}
	return errors.Join(err, tcp.Close()) == nil
}

func hostPort(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }
