package relay

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"syscall"
)

// listenIn replaces the socket in a directory, whose path may be longer than a socket's address.
func listenIn(dir string) (*net.UnixListener, error) {
	handle, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer handle.Close() //nolint:errcheck // only read

	path := fmt.Sprintf("/proc/self/fd/%d/%s", handle.Fd(), socketName)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)

	if err := os.Chmod(path, 0o666); err != nil { // relays have a user of their own
		_ = l.Close()
		return nil, err
	}
	return l, nil
}

// sendConn passes a copy of a connection's descriptor, in one message with its label.
func sendConn(to *net.UnixConn, conn *net.TCPConn, label string) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}

	var sendErr error
	err = raw.Control(func(fd uintptr) {
		_, _, sendErr = to.WriteMsgUnix([]byte("\x01"+label), syscall.UnixRights(int(fd)), nil)
	})
	return errors.Join(err, sendErr)
}

// receiveConn reads what sendConn has sent. The error is errRefused for a byte without a descriptor.
func receiveConn(from *net.UnixConn) (_ *net.TCPConn, label string, _ error) {
	message, control := make([]byte, maxRequest), make([]byte, syscall.CmsgSpace(4))
	n, controlLen, _, _, err := from.ReadMsgUnix(message, control)
	if err != nil || n == 0 {
		return nil, "", fmt.Errorf("the node has not responded: %w", cmp.Or(err, io.EOF))
	}

	messages, err := syscall.ParseSocketControlMessage(control[:controlLen])
	if err != nil || len(messages) != 1 {
		return nil, "", errRefused
	}
	fds, err := syscall.ParseUnixRights(&messages[0])
	if err != nil || len(fds) != 1 {
		return nil, "", errRefused
	}

	file := os.NewFile(uintptr(fds[0]), "instance")
	defer file.Close() //nolint:errcheck // the connection has a copy

	conn, err := net.FileConn(file)
	if err != nil {
		return nil, "", err
	}
	return conn.(*net.TCPConn), string(message[1:n]), nil
}
