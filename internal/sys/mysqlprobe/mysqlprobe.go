// Package mysqlprobe ends the connections of port checks so that MariaDB and MySQL do not hold them against the node.
//
// These servers block an address after 100 connections in a row that have left the handshake unfinished. A refused login
// does not count, but is logged. So a [Prober] finishes the handshake with a server that it knows, and a check that runs
// often asks [Listens] instead of connecting. No client library is used: none takes over a connection that may turn out
// to be of another protocol.
package mysqlprobe

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"
)

const (
	// maxKnown bounds the addresses that a prober remembers. It then begins again, at one unfinished handshake for each.
	maxKnown = 4096
	// maxPacket is more than any packet of a handshake has.
	maxPacket = 1024
	// loginPatience is how long a server that has greeted gets to refuse the login.
	loginPatience = 250 * time.Millisecond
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
	mu    sync.Mutex
	known map[string]bool
}

// Leave prepares the close of an unused connection, and reports whether the server is MySQL. It keeps no other server
// waiting: an unknown one sees the end of the input at once, which costs MySQL one unfinished handshake.
func (p *Prober) Leave(c net.Conn, patience time.Duration) (isMySQL bool) {
	p.mu.Lock()
	isKnown := p.known[c.RemoteAddr().String()]
	p.mu.Unlock()

	if half, can := c.(interface{ CloseWrite() error }); can && !isKnown {
		_ = half.CloseWrite() // or the read below fails too
	}
	isMySQL, _ = p.Hold(c, patience)
	return isMySQL
}

// Hold is [Prober.Leave] with the input left open. It fails if the server closes the connection in that time without a byte.
func (p *Prober) Hold(c net.Conn, patience time.Duration) (isMySQL bool, err error) {
	_ = c.SetDeadline(time.Now().Add(patience)) // a closed connection fails the read
	in := bufio.NewReaderSize(c, 64)
	if _, err = in.Peek(1); errors.Is(err, os.ErrDeadlineExceeded) {
		p.note(c, false)
		return false, nil
	}

	sequence, payload := readPacket(in)
	isMySQL = sequence == 0 && len(payload) > 0 && payload[0] == packetGreeting
	p.note(c, isMySQL)
	if isMySQL {
		failLogin(c, in)
	}
	return isMySQL, err
}

func (p *Prober) note(c net.Conn, isMySQL bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	address := c.RemoteAddr().String()
	if !isMySQL {
		delete(p.known, address)
		return
	}

	if p.known == nil || len(p.known) >= maxKnown {
		p.known = map[string]bool{}
	}
	p.known[address] = true
}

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

	_ = c.SetDeadline(time.Now().Add(loginPatience))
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
	return listensIn(fmt.Sprintf("/proc/%d/net/tcp", pid), port) || listensIn(fmt.Sprintf("/proc/%d/net/tcp6", pid), port)
}

// listensIn stops at the first connection: the kernel lists listening sockets first, and a proxy's table is long.
func listensIn(table string, port int) bool {
	const stateListen = "0A"

	f, err := os.Open(table)
	if err != nil {
		return false
	}
	defer f.Close() //nolint:errcheck // only read

	lines := bufio.NewScanner(f)
	lines.Scan() // the titles
	for lines.Scan() {
		fields := bytes.Fields(lines.Bytes())
		if len(fields) < 4 || string(fields[3]) != stateListen {
			return false
		}
		if strings.HasSuffix(string(fields[1]), fmt.Sprintf(":%04X", port)) {
			return true
		}
	}
	return false
}
