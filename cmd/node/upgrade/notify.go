package upgrade

import (
	"net"
	"os"
)

// isUnderSystemd reports whether systemd listens to this process.
func isUnderSystemd() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// notify tells systemd about the service's state, as sd_notify(3) describes:
// one datagram to the socket named by the environment. Without systemd it does
// nothing.
func notify(state string) error {
	if !isUnderSystemd() {
		return nil
	}
	conn, err := net.Dial("unixgram", os.Getenv("NOTIFY_SOCKET"))
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // a datagram socket has nothing to flush
	_, err = conn.Write([]byte(state))
	return err
}
