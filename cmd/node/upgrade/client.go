package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/credentials"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// maxBody bounds what is read of a request or response at the control socket.
	maxBody = 64 << 20
	// maxDrain bounds [Request].Drain.
	maxDrain = 7 * 24 * time.Hour
	// pollEvery is the pause between two looks at something that is waited for.
	pollEvery = 50 * time.Millisecond
)

// Run has the node of a data directory upgrade itself, and waits until it is ready. It calls progress for each step.
func Run(ctx context.Context, dataDir string, request Request, progress func(string)) (*Result, error) {
	if err := request.validate(); err != nil {
		return nil, err
	}
	body, err := post(ctx, dataDir, pathUpgrade, request)
	if err != nil {
		return nil, explainDial(dataDir, err)
	}
	defer body.Close() //nolint:errcheck // only read

	for events := json.NewDecoder(io.LimitReader(body, maxBody)); ; {
		var e event
		err := events.Decode(&e)
		switch {
		case err != nil:
			return nil, fsm.Errorf(fsm.UnknownOutcome, "upgrade", "", "the node has not reported its outcome: %v", err).
				WithHint("an upgrade that has begun goes on; see the node's log, and run the command again")
		case e.Error != nil:
			return nil, e.Error
		case e.Result != nil:
			return e.Result, awaitReady(ctx, dataDir, request.Timeout, progress)
		}
		progress(e.Step)
	}
}

func (r Request) validate() error {
	if r.Drain < 0 || r.Drain > maxDrain {
		return fsm.Errorf(fsm.Invalid, "upgrade", "", "--drain must be between 0s and %s", format.Duration(maxDrain))
	}
	if r.Timeout <= 0 {
		return fsm.Errorf(fsm.Invalid, "upgrade", "", "--timeout must be positive")
	}
	return nil
}

// awaitReady waits until the next node may be upgraded.
func awaitReady(ctx context.Context, dataDir string, timeout time.Duration, progress func(string)) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var last string
	for {
		var r readiness
		if err := call(ctx, dataDir, pathReady, nil, &r); err != nil {
			r.Reason = "the node does not respond"
		}
		if r.Reason == "" {
			return nil
		}

		if r.Reason != last && ctx.Err() == nil {
			last = r.Reason
			progress("waiting: " + last)
		}
		if !async.Sleep(ctx, pollEvery) {
			return fsm.Errorf(fsm.UnknownOutcome, "upgrade", "", "the node was switched to the installed binary, but is not ready: %s", last).
				WithHint("see `paceline status` before you upgrade the next node")
		}
	}
}

// isAbsent reports whether an error means that no process has the control socket.
func isAbsent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
}

func explainDial(dataDir string, err error) error {
	switch {
	case isAbsent(err), errors.Is(err, errors.ErrUnsupported):
		return fsm.Errorf(fsm.NotFound, "data directory", dataDir, "has no running node that can be upgraded in place").
			WithHint("check --data-dir; upgrades in place need Linux, so otherwise restart the node: systemctl restart paceline")
	case errors.Is(err, fs.ErrPermission):
		return fsm.Errorf(fsm.Forbidden, "data directory", dataDir, "is not accessible").
			WithHint("run the command with sudo, or as the node's user")
	}
	return fmt.Errorf("cannot reach the node in %s: %w", dataDir, err)
}

// statusError is a refusal at the control socket.
type statusError struct{ status int }

// Error implements error.
func (e statusError) Error() string { return "the node has responded: " + http.StatusText(e.status) }

// call sends one request to the control socket of a data directory, and decodes its response.
func call(ctx context.Context, dataDir, path string, request, response any) error {
	body, err := post(ctx, dataDir, path, request)
	if err != nil {
		return err
	}
	defer body.Close() //nolint:errcheck // only read
	return json.NewDecoder(io.LimitReader(body, maxBody)).Decode(response)
}

// post reads the token anew for each request, because each start of the node changes it.
func post(ctx context.Context, dataDir, path string, request any) (io.ReadCloser, error) {
	own, owner, err := credentials.ReadLocalToken(dataDir)
	if err != nil {
		return nil, err
	}
	raw, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://node"+path, bytes.NewReader(raw))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+own.Token)

	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return dialControl(ctx, dataDir, owner)
	}}
	res, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		return nil, errors.Join(statusError{res.StatusCode}, res.Body.Close())
	}
	return res.Body, nil
}
