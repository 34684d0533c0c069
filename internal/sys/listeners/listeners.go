// Package listeners reads which TCP sockets listen in the network namespace of a process. It needs Linux's /proc.
package listeners

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// stateListen is the state of a listening socket in the kernel's tables.
const stateListen = "0A"

// The indexes of a socket's user and inode in a row of those tables.
const (
	uidColumn   = 7
	inodeColumn = 9
)

// Socket is a listening socket.
type Socket struct {
	// AddrPort is never an IPv4 address that is mapped to IPv6.
	netip.AddrPort
	// Link is the target of the links in /proc/PID/fd that refer to the socket.
	Link string
	// UID is that of the user who has created the socket.
	UID int
}

// Of returns the addresses of the listening sockets in a process's network. IPv4 addresses are never mapped to IPv6.
func Of(pid int) (addresses []netip.AddrPort, _ error) {
	sockets, err := Sockets(pid)
	for _, s := range sockets {
		addresses = append(addresses, s.AddrPort)
	}
	return addresses, err
}

// Sockets returns the listening sockets in a process's network.
func Sockets(pid int) ([]Socket, error) {
	return read(os.DirFS(fmt.Sprintf("/proc/%d/net", pid)))
}

func read(tables fs.FS) ([]Socket, error) {
	v4, err := readTable(tables, "tcp")
	if err != nil {
		return nil, err
	}

	v6, err := readTable(tables, "tcp6")
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel without IPv6 has no such table
		return nil, err
	}
	return append(v4, v6...), nil
}

// readTable stops at the first connection: the kernel lists listening sockets first, and a proxy's table is long.
func readTable(tables fs.FS, name string) (sockets []Socket, _ error) {
	f, err := tables.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read

	lines := bufio.NewScanner(f)
	lines.Scan() // the titles
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		if len(fields) <= inodeColumn || fields[3] != stateListen {
			break
		}

		address, isValid := parseAddress(fields[1])
		if !isValid {
			return nil, fmt.Errorf("table %s has the invalid address %q", name, fields[1])
		}
		uid, err := strconv.Atoi(fields[uidColumn])
		if err != nil {
			return nil, fmt.Errorf("table %s has the invalid user %q", name, fields[uidColumn])
		}
		sockets = append(sockets, Socket{AddrPort: address, Link: "socket:[" + fields[inodeColumn] + "]", UID: uid})
	}
	return sockets, lines.Err()
}

// parseAddress reads ADDRESS:PORT in hexadecimal. The kernel prints the address as 32-bit words in the machine's byte order.
func parseAddress(text string) (_ netip.AddrPort, isValid bool) {
	words, portText, _ := strings.Cut(text, ":")
	raw, addressErr := hex.DecodeString(words)
	port, portErr := strconv.ParseUint(portText, 16, 16)
	if addressErr != nil || portErr != nil {
		return netip.AddrPort{}, false
	}

	for k := 0; k+4 <= len(raw); k += 4 {
		binary.NativeEndian.PutUint32(raw[k:], binary.BigEndian.Uint32(raw[k:]))
	}
	address, isValid := netip.AddrFromSlice(raw)
	return netip.AddrPortFrom(address.Unmap(), uint16(port)), isValid
}
