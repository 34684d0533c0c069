// Package mysqlprobe ends the connections of port checks so that MariaDB and MySQL do not hold them against the node.
//
// These servers block an address after 100 connections in a row that have left the handshake unfinished. A refused login
// does not count, but is logged. So a [Prober] finishes the handshake with a server that it knows, and a check that runs
// often asks [Listens] instead of connecting. No client library is used: none takes over a connection that may turn out
// to be of another protocol.
package mysqlprobe

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/listeners"
)

const (
	// maxKnown bounds the addresses that a prober remembers. It then begins again, at one unfinished handshake for each.
	maxKnown = 4096
	// maxPacket is more than any packet of a handshake has.
	maxPacket = 1024
	// greetingPatience is how long a server gets for the handshake. It may first look up the client's name.
	greetingPatience = 10 * time.Second
	// maxLeaving bounds the connections that wait for the greeting of an unknown server. Further ones are closed at once.
	maxLeaving = 64
	// maxAuthRounds bounds a server's further questions.
	maxAuthRounds = 3
)

// The first bytes of the server's packets.
const (
	packetOK       = 0x00
	packetGreeting = 0x0a // protocol version 10
	packetError    = 0xff
)

// Prober remembers the addresses that have greeted like MySQL. Its zero value is ready for use.
type Prober struct {
	wg sync.WaitGroup

	mu       sync.Mutex
	known    map[string]bool
	leaving  map[net.Conn]bool
	isClosed bool
}

// Knows reports whether the server at an address has greeted like MySQL.
func (p *Prober) Knows(address string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.known[address]
}

// Forget is for an address that has a new server.
func (p *Prober) Forget(address string) { p.note(address, false) }

// Hold waits a moment for the server's first byte, and then leaves. It fails if the server has closed the connection without one.
func (p *Prober) Hold(c net.Conn, address string, patience time.Duration) error {
	_ = c.SetReadDeadline(time.Now().Add(patience)) // a closed connection fails the read
	first := make([]byte, 1)
	n, err := c.Read(first)

	p.leave(c, address, first[:n])
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return err
}

// Leave closes an unused connection in the background. It keeps no other server waiting: an unknown one sees the end of
// the input at once, which costs MySQL one unfinished handshake.
func (p *Prober) Leave(c net.Conn, address string) { p.leave(c, address, nil) }

func (p *Prober) leave(c net.Conn, address string, read []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.isClosed || (len(p.leaving) >= maxLeaving && !p.known[address]) {
		_ = c.Close()
		return
	}
	if half, can := c.(closeWriter); can && !p.known[address] && len(read) == 0 {
		_ = half.CloseWrite() // or the read fails too
	}

	if p.leaving == nil {
		p.leaving = map[net.Conn]bool{}
	}
	p.leaving[c] = true
	p.wg.Go(func() {
		p.awaitGreeting(c, address, io.MultiReader(bytes.NewReader(read), c))
		_ = c.Close()

		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.leaving, c)
	})
}

func (p *Prober) awaitGreeting(c net.Conn, address string, in io.Reader) {
	_ = c.SetDeadline(time.Now().Add(greetingPatience))
	sequence, payload := readPacket(in)

	isMySQL := sequence == 0 && len(payload) > 0 && payload[0] == packetGreeting
	p.note(address, isMySQL)
	if isMySQL {
		failLogin(c, in)
	}
}

func (p *Prober) note(address string, isMySQL bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !isMySQL {
		delete(p.known, address)
		return
	}

	if p.known == nil || len(p.known) >= maxKnown {
		p.known = map[string]bool{}
	}
	p.known[address] = true
}

// Close ends the connections that are still being left, and waits for that.
func (p *Prober) Close() {
	p.mu.Lock()
	p.isClosed = true
	for c := range p.leaving {
		_ = c.Close()
	}
	p.mu.Unlock()

	p.Wait()
}

// Wait returns when no connection is being left.
func (p *Prober) Wait() { p.wg.Wait() }

// readPacket returns no payload for anything else than a small packet.
func readPacket(in io.Reader) (sequence byte, payload []byte) {
	var head [4]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return 0, nil
	}

	size := binary.LittleEndian.Uint32(head[:]) & 0xffffff
	if size > maxPacket {
		return 0, nil
	}
	payload = make([]byte, size)
	if _, err := io.ReadFull(in, payload); err != nil {
		return 0, nil
	}
	return head[3], payload
}

func writePacket(w io.Writer, sequence byte, payload []byte) error {
	head := binary.LittleEndian.AppendUint32(nil, uint32(len(payload))|uint32(sequence)<<24)
	_, err := w.Write(append(head, payload...))
	return err
}

// failLogin finishes the handshake as a user that does not exist, with an empty password.
func failLogin(c net.Conn, in io.Reader) {
	const (
		capabilities = 0x1 | 0x200 | 0x8000 | 0x80000 // long password, protocol 4.1, secure connection, plugin auth
		utf8         = 33
		quit         = 0x01
	)

	login := binary.LittleEndian.AppendUint32(nil, capabilities)
	login = binary.LittleEndian.AppendUint32(login, maxPacket)
	login = append(login, utf8)
	login = append(login, make([]byte, 23)...)
	login = append(login, "paceline-health-check\x00\x00mysql_native_password\x00"...)

	err := writePacket(c, 1, login)
	for round := 0; err == nil && round < maxAuthRounds; round++ {
		switch sequence, payload := readPacket(in); {
		case len(payload) == 0, payload[0] == packetError:
			return
		case payload[0] == packetOK: // the server has an anonymous account
			_ = writePacket(c, 0, []byte{quit})
			return
		default:
			err = writePacket(c, sequence+1, nil)
		}
	}
}

// Listens reports whether a socket is known to listen on a TCP port in the network of a process. It needs Linux.
func Listens(pid, port int) bool {
	sockets, _ := listeners.Of(pid) // none is known
	return slices.ContainsFunc(sockets, func(s netip.AddrPort) bool { return int(s.Port()) == port })
}

// closeWriter is a connection that can end one direction alone.
type closeWriter interface{ CloseWrite() error }

var _ closeWriter = (*net.TCPConn)(nil)
