package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// packetQueueBytes is the receive buffer that is asked for, as memberlist does. The system may grant less.
	packetQueueBytes = 2 << 20
	// listenPause is the pause after an error of a socket that is still open.
	listenPause = 100 * time.Millisecond
)

// gossipTransport carries gossip over UDP and TCP. It replaces memberlist's NetTransport, which allocates 64 KiB
// for each packet that it receives: with 50 nodes, that took more CPU time than handling the packets.
type gossipTransport struct {
	log     *slog.Logger
	tcp     *net.TCPListener
	udp     *net.UDPConn
	packets chan *memberlist.Packet
	streams chan net.Conn
	done    chan struct{}
	closing sync.Once
	wg      sync.WaitGroup
}

// listenGossip opens a TCP port, and the UDP port of the same number.
func listenGossip(addr *net.TCPAddr, log *slog.Logger) (*gossipTransport, error) {
	tcp, err := net.ListenTCP("tcp", addr)
	if err != nil {
		return nil, err
	}

	t := &gossipTransport{
		log: log, tcp: tcp, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), done: make(chan struct{}),
	}
	t.udp, err = net.ListenUDP("udp", &net.UDPAddr{IP: addr.IP, Port: t.GetAutoBindPort()})
	if err != nil {
		return nil, errors.Join(err, tcp.Close())
	}
	_ = t.udp.SetReadBuffer(packetQueueBytes) // the default works too, and loses more in a burst

	t.wg.Go(t.acceptStreams)
	t.wg.Go(t.readPackets)
	return t, nil
}

func (t *gossipTransport) acceptStreams() {
	for {
		conn, err := t.tcp.Accept()
		if err != nil {
			if !t.outlasts(err) {
				return
			}
			continue
		}

		select {
		case t.streams <- conn:
		case <-t.done:
			closeQuietly(conn)
		}
	}
}

func (t *gossipTransport) readPackets() {
	buf := make([]byte, math.MaxUint16)
	for {
		n, from, err := t.udp.ReadFromUDP(buf)
		if err != nil && !t.outlasts(err) {
			return
		}
		if err != nil || n == 0 {
			continue
		}

		select {
		case t.packets <- &memberlist.Packet{Buf: bytes.Clone(buf[:n]), From: from, Timestamp: time.Now()}:
		case <-t.done:
		}
	}
}

// outlasts reports, after a pause, whether the transport goes on after an error of one of its sockets.
func (t *gossipTransport) outlasts(err error) bool {
	select {
	case <-t.done:
		return false
	case <-time.After(listenPause):
		t.log.Warn("cannot receive gossip", "error", err)
		return true
	}
}

// GetAutoBindPort implements [gossipPort].
func (t *gossipTransport) GetAutoBindPort() int { return t.tcp.Addr().(*net.TCPAddr).Port }

// FinalAdvertiseAddr implements [memberlist.Transport]. A node always names its address.
func (t *gossipTransport) FinalAdvertiseAddr(host string, port int) (net.IP, int, error) {
	ip := net.ParseIP(host)
	if ip == nil {
		return nil, 0, fmt.Errorf("the advertised address %q is not an IP address", host)
	}
	if short := ip.To4(); short != nil {
		ip = short
	}
	return ip, port, nil
}

// WriteTo implements [memberlist.Transport].
func (t *gossipTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return time.Time{}, err
	}

	_, err = t.udp.WriteToUDP(b, to)
	return time.Now(), err
}

// WriteToAddress implements [memberlist.NodeAwareTransport].
func (t *gossipTransport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, to.Addr)
}

// PacketCh implements [memberlist.Transport].
func (t *gossipTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// DialTimeout implements [memberlist.Transport].
func (t *gossipTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", addr, timeout)
}

// DialAddressTimeout implements [memberlist.NodeAwareTransport].
func (t *gossipTransport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(to.Addr, timeout)
}

// StreamCh implements [memberlist.Transport].
func (t *gossipTransport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements [memberlist.Transport].
func (t *gossipTransport) Shutdown() (err error) {
	t.closing.Do(func() {
		close(t.done)
		err = errors.Join(t.tcp.Close(), t.udp.Close())
	})
	t.wg.Wait()
	return err
}
