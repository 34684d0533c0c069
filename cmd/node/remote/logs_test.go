package remote_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// slowLogs is an agent whose instances print nothing. It reads a log once proceed is closed.
type slowLogs struct {
	remote.LogReader
	reads   atomic.Int64
	proceed chan struct{}
}

func (s *slowLogs) Logs(context.Context, string, driver.LogQuery) (driver.LogChunk, error) {
	s.reads.Add(1)
	<-s.proceed
	return driver.LogChunk{}, nil
}

// direct calls a handler without recording the call.
type direct struct{ *wire }

func (d direct) Call(ctx context.Context, _, method string, request []byte) ([]byte, error) {
	return d.handlers[method](ctx, request)
}

// A node serves 256 calls of another at a time, and they include the requests for keys and the reports of a status.
func TestLogFollowersLeaveRoomForOtherCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, agent := direct{newWire()}, &slowLogs{proceed: make(chan struct{})}
		remote.NewLogs("n2", c, agent).Serve()
		logs := remote.NewLogs("n1", c, nil)

		var served atomic.Int64
		for range httpapi.MaxStreams {
			go func() {
				if _, err := logs.Logs(t.Context(), "web-1", httpapi.LogQuery{Wait: time.Hour}); err == nil {
					served.Add(1)
				}
			}()
		}
		synctest.Wait()
		if n := agent.reads.Load(); n == 0 || n > 128 {
			t.Errorf("%d calls run at once", n)
		}

		close(agent.proceed)
		synctest.Wait()
		if n := served.Load(); n != httpapi.MaxStreams {
			t.Errorf("%d calls wait for output on the other node", httpapi.MaxStreams-n)
		}
		<-time.After(time.Minute) // of the bubble, so that such calls end
	})
}

// secretLogs is an agent whose instances have printed a secret.
type secretLogs struct{}

func (secretLogs) Logs(context.Context, string, driver.LogQuery) (driver.LogChunk, error) {
	return driver.LogChunk{Data: []byte("*******")}, nil
}

func (secretLogs) UnmaskedLogs(context.Context, string, driver.LogQuery) (driver.LogChunk, error) {
	return driver.LogChunk{Data: []byte("hunter2")}, nil
}

func TestLogsAreMaskedAtEveryNodeUnlessAsked(t *testing.T) {
	c := direct{newWire()}
	own := remote.NewLogs("n2", c, secretLogs{})
	own.Serve()

	for node, logs := range map[string]*remote.Logs{"n1": remote.NewLogs("n1", c, nil), "n2": own} {
		for unmasked, want := range map[bool]string{false: "*******", true: "hunter2"} {
			chunk, err := logs.Logs(t.Context(), "web-1", httpapi.LogQuery{Unmasked: unmasked})
			if err != nil || string(chunk.Data) != want {
				t.Errorf("at %s: got %q, want %q: %v", node, chunk.Data, want, err)
			}
		}
	}
}
