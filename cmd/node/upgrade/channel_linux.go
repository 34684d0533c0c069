package upgrade

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// channel is one end of the socket pair between a process and its successor. The kernel closes it when its process ends.
type channel struct{ conn *net.UnixConn }

// newChannel returns this process's end, and the successor's.
func newChannel() (channel, *os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return channel{}, nil, err
	}

	theirs := os.NewFile(uintptr(fds[1]), "channel")
	ours, err := channelAt(fds[0])
	if err != nil {
		return channel{}, nil, errors.Join(err, theirs.Close())
	}
	return ours, theirs, nil
}

// inheritChannel returns a successor's end.
func inheritChannel() (channel, error) {
	kind, err := unix.GetsockoptInt(channelFD, unix.SOL_SOCKET, unix.SO_TYPE)
	if err != nil || kind != unix.SOCK_SEQPACKET {
		return channel{}, errors.New("this process has no predecessor")
	}
	return channelAt(channelFD)
}

// channelAt replaces a descriptor with one that child processes do not inherit.
func channelAt(fd int) (channel, error) {
	file := os.NewFile(uintptr(fd), "channel")
	defer file.Close() //nolint:errcheck // the connection has its own

	conn, err := net.FileConn(file)
	if err != nil {
		return channel{}, err
	}
	return channel{conn.(*net.UnixConn)}, nil
}

// send writes a message, with a socket unless that is nil.
func (c channel) send(m message, socket *os.File) error {
	packet, err := json.Marshal(m)
	if err != nil {
		return err
	}
	_ = c.conn.SetWriteDeadline(time.Now().Add(exitTimeout)) // the write reports a closed connection
	if socket == nil {
		_, err = c.conn.Write(packet)
		return err
	}

	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var sendErr error
	err = raw.Control(func(fd uintptr) { _, _, sendErr = c.conn.WriteMsgUnix(packet, unix.UnixRights(int(fd)), nil) })
	return errors.Join(err, sendErr)
}

// receive reads a message, and the socket that came with it, if any. Child processes do not inherit that.
func (c channel) receive() (m message, socket *os.File, err error) {
	packet, control := make([]byte, maxMessage), make([]byte, unix.CmsgSpace(4))
	n, controlBytes, flags, _, err := c.conn.ReadMsgUnix(packet, control)
	switch {
	case err != nil:
		return m, nil, err
	case n == 0:
		return m, nil, io.EOF
	case flags&unix.MSG_CTRUNC != 0:
		return m, nil, errors.New("a socket was lost, for lack of file descriptors")
	}

	if err := json.Unmarshal(packet[:n], &m); err != nil || controlBytes == 0 {
		return m, nil, err
	}
	parts, err := unix.ParseSocketControlMessage(control[:controlBytes])
	if err != nil {
		return m, nil, err
	}
	fds, err := unix.ParseUnixRights(&parts[0])
	if err != nil {
		return m, nil, err
	}
	return m, os.NewFile(uintptr(fds[0]), m.Text), nil
}

func (c channel) closeWrite() { _ = c.conn.CloseWrite() }

func (c channel) close() { _ = c.conn.Close() }
