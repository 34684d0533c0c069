package upgrade

import (
	"net"
	"os"

	"github.com/pacelinehq/paceline/cmd/node/config"
)

// AwaitTurnInVain has a successor wait for a predecessor that calls the upgrade off.
func AwaitTurnInVain(cfg config.Config) (saidHello bool, err error) {
	ours, file, err := newChannel()
	if err != nil {
		return false, err
	}
	defer ours.close()
	theirs, err := channelOf(file)
	if err != nil {
		return false, err
	}

	ours.closeWrite()
	err = NewProcess(cfg, &Predecessor{channel: theirs}).AwaitTurn()
	theirs.close()

	m, _, _ := ours.receive()
	return m.Kind == kindHello, err
}

func channelOf(file *os.File) (channel, error) {
	defer file.Close() //nolint:errcheck // the connection has its own
	conn, err := net.FileConn(file)
	if err != nil {
		return channel{}, err
	}
	return channel{conn.(*net.UnixConn)}, nil
}
