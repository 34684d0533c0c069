package socket

import (
	"encoding/binary"
	"errors"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Owner is what the kernel knows of the holder of a socket.
type Owner struct {
	UID uint32
	// Inode is the number in the socket's link in /proc/PID/fd; 0 once the socket has been closed.
	Inode uint32
}

// diagID is the kernel's inet_diag_sockid. Its ports and addresses are in network byte order.
type diagID struct {
	SourcePort, DestinationPort [2]byte
	Source, Destination         [16]byte
	Interface                   uint32
	Cookie                      [2]uint32
}

// diagRequest is the kernel's inet_diag_req_v2, after its header.
type diagRequest struct {
	Header           unix.NlMsghdr
	Family, Protocol uint8
	_                [2]byte
	States           uint32
	ID               diagID
}

// diagResponse is the kernel's inet_diag_msg, after its header.
type diagResponse struct {
	Header unix.NlMsghdr
	_      [4]byte
	ID     diagID
	_      [3]uint32
	Owner  Owner
}

// anyValue matches all states of a socket, and any cookie.
const anyValue = ^uint32(0)

var errNoSocket = errors.New("the kernel reports no such socket")

// OwnerOf returns the owner of the TCP socket in this network namespace that is connected from one address to another.
// It is one lookup in the kernel's table, whereas reading /proc/net/tcp takes longer with every connection.
func OwnerOf(from, to netip.AddrPort) (Owner, error) {
	request := newDiagRequest(from, to)
	message, err := binary.Append(nil, binary.NativeEndian, request)
	if err != nil {
		return Owner{}, err
	}

	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return Owner{}, err
	}
	defer unix.Close(fd) //nolint:errcheck // nothing is buffered

	// The kernel queues its response before the write returns.
	if _, err := unix.Write(fd, message); err != nil {
		return Owner{}, err
	}
	var buffer [512]byte
	n, err := unix.Read(fd, buffer[:])
	if err != nil {
		return Owner{}, err
	}

	// Without such a connection, the kernel responds with an error, or with a listener at the source address.
	var response diagResponse
	_, err = binary.Decode(buffer[:n], binary.NativeEndian, &response)
	if err != nil || response.Header.Type != unix.SOCK_DIAG_BY_FAMILY || response.ID.DestinationPort != request.ID.DestinationPort {
		return Owner{}, errNoSocket
	}
	return response.Owner, nil
}

func newDiagRequest(from, to netip.AddrPort) diagRequest {
	r := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: anyValue}
	r.Header = unix.NlMsghdr{Len: uint32(binary.Size(r)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if from.Addr().Is4() { // this also finds an IPv6 socket with mapped addresses, as Java's are
		r.Family = unix.AF_INET
	}

	binary.BigEndian.PutUint16(r.ID.SourcePort[:], from.Port())
	binary.BigEndian.PutUint16(r.ID.DestinationPort[:], to.Port())
	copy(r.ID.Source[:], from.Addr().AsSlice())
	copy(r.ID.Destination[:], to.Addr().AsSlice())
	r.ID.Cookie = [2]uint32{anyValue, anyValue}
	return r
}
