package volumemove

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// The calls that the target makes to the source. A request is a [header] on one line, and then its payload.
const (
	// methodBegin asks whether a pass may begin, and returns a [readiness].
	methodBegin = "volume-begin"
	// methodCopy carries a message of package volumecopy.
	methodCopy = "volume-copy"
)

const (
	// callTimeout bounds a call, which may wait for a slow disk and carry a few megabytes.
	callTimeout = time.Minute
	// holdTime is how long the source holds a request for which its state or its drivers are not ready.
	holdTime = 10 * time.Second
)

type header struct {
	fsm.MoveAttempt
	// Final marks the requests of the final pass.
	Final bool `json:"final,omitempty"`
	// Volume is the name of the volume that a copy request is about.
	Volume string `json:"volume,omitempty"`
}

type readiness struct {
	// Ready is false while the final pass waits for the instance to stop.
	Ready bool `json:"ready"`
	// Owners has the source's instance user for those volumes that have one.
	Owners map[string]volumecopy.Owner `json:"owners,omitempty"`
}

func (m *Mover) call(ctx context.Context, node, method string, h header, payload []byte) ([]byte, error) {
	request, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	request = append(request, '\n')
	request = append(request, payload...)

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return m.cfg.Cluster.CallFiles(ctx, node, method, request)
}

func parseRequest(request []byte) (h header, payload []byte, err error) {
	line, payload, found := bytes.Cut(request, []byte{'\n'})
	if !found || json.Unmarshal(line, &h) != nil {
		return h, nil, fsm.Errorf(fsm.Internal, "", "", "a request of a volume move is malformed")
	}
	return h, payload, nil
}
