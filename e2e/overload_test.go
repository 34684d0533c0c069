//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// oneAtATime is a web server with a single worker, which serves 5 requests a second. Checks wait in the same queue.
const oneAtATime = `
import http.server, os, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path != "/up":
            time.sleep(0.2)
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()
    def log_message(self, *args):
        pass
class Server(http.server.HTTPServer):
    request_queue_size = %d
    def handle_error(self, *args):
        pass
Server((os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"])), Handler).serve_forever()
`

// TestOverload gives three synchronous servers three times what they can serve, for five minutes. With the long
// queue, every client soon leaves before its turn.
func TestOverload(t *testing.T) {
	full(t)
	needs(t, python)
	const size, perSecond = 3, 45

	for _, queue := range []int{16, 1024} {
		t.Run(fmt.Sprint("queue=", queue), func(t *testing.T) {
			t.Parallel()
			f := running(t, 3, "--allow", python)
			f.deployPython("web", fmt.Sprintf(oneAtATime, queue), "--route", "--check-http", "/up", "--min", fmt.Sprint(size), "--max", fmt.Sprint(size))
			f.converged("web")
			before := f.active("web")

			defer f.overload(perSecond)()
			time.Sleep(5 * time.Minute) //archtest:ok the length of the overload
			f.expectRunning(before...)

			hung := before[0]
			must(t, syscall.Kill(hung.PID, syscall.SIGSTOP))
			eventually(t, 3*time.Minute, "the hung instance is replaced", func() error {
				if ids := f.ids("web"); slices.Contains(ids, hung.ID) || len(ids) < size {
					return fmt.Errorf("the group has %v", ids)
				}
				return nil
			})
			f.expectRunning(before[1:]...)
		})
	}
}

// overload sends requests at a fixed rate, each for up to 5 s, until stop is called.
func (f *fleet) overload(perSecond int) (stop func()) {
	var wg sync.WaitGroup
	var sent, served atomic.Int64
	running, cancel := context.WithCancel(f.t.Context())

	wg.Go(func() {
		tick := time.NewTicker(time.Second / time.Duration(perSecond))
		defer tick.Stop()
		for ; running.Err() == nil; <-tick.C {
			n := f.nodes[int(sent.Add(1))%len(f.nodes)]
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(running, 5*time.Second)
				defer cancel()
				if getOK("/")(ctx, n) == nil {
					served.Add(1)
				}
			})
		}
	})

	return func() {
		cancel()
		wg.Wait()
		f.t.Logf("%d of %d requests were served", served.Load(), sent.Load())
		if 2*served.Load() > sent.Load() {
			f.t.Error("the group was not overloaded")
		}
	}
}

func (f *fleet) expectRunning(instances ...fsm.Instance) {
	f.t.Helper()
	for _, want := range instances {
		i, err := f.any().GetInstance(f.t.Context(), want.ID)
		must(f.t, err)
		if i.State != fsm.Running {
			f.t.Errorf("%s, which worked, is %s: %s; %s", i.ID, i.State, i.Reason, i.UnhealthyReason)
		}
	}
}
