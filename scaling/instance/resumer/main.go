//go:build linux

package resumer

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

// command is the argument with which a node starts a resumer. The resumer writes one byte when it is ready. Its input
// is JSON: the time until the deadline, and then the targets.
const command = "resumer"

const (
	// unpausePatience is how long an engine is asked to unpause a container: it may obey the node's request late.
	unpausePatience = time.Minute
	unpauseEvery    = 250 * time.Millisecond
)

// isAvailable is set once the binary is known to call [Init].
var isAvailable atomic.Bool

// target is a process, or a container.
type target struct {
	PID       int    `json:"pid,omitempty"`
	Socket    string `json:"socket,omitempty"`
	Container string `json:"container,omitempty"`

	// process is a pidfd where the kernel has those, so that no later process with its number is signalled.
	process *os.Process
}

// Init must be called at the start of main. If the process was started as a resumer, it does that work and exits.
// A binary that never calls it cannot pause anything.
func Init() {
	if len(os.Args) != 2 || os.Args[1] != command {
		isAvailable.Store(true)
		return
	}

	// Signals that are meant for all of a node's processes must not leave instances paused.
	signal.Ignore(syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT)
	_, _ = os.Stdout.WriteString("\n")

	serve(os.Stdin)
	os.Exit(0)
}

func serve(input io.Reader) {
	messages := json.NewDecoder(input)
	var limit time.Duration
	if messages.Decode(&limit) != nil {
		return
	}

	added := make(chan target)
	go readTargets(messages, added)

	var targets []target
	var unpausing sync.WaitGroup
	defer unpausing.Wait()

	deadline := time.After(limit)
	for {
		select {
		case <-deadline:
			resume(targets, &unpausing)
		case t, isOpen := <-added:
			if !isOpen { // a node that was frozen may have paused more since the deadline
				resume(targets, &unpausing)
				return
			}
			targets = append(targets, t)
		}
	}
}

func readTargets(messages *json.Decoder, added chan<- target) {
	defer close(added)
	for {
		var t target
		if messages.Decode(&t) != nil {
			return
		}

		if t.PID > 0 {
			t.process, _ = os.FindProcess(t.PID) // it does not fail on Unix
		}
		added <- t
	}
}

func resume(targets []target, unpausing *sync.WaitGroup) {
	for _, t := range slices.Backward(targets) {
		if t.process != nil {
			_ = t.process.Signal(syscall.SIGCONT) // it may have ended
		} else {
			unpausing.Go(t.unpause)
		}
	}
}

// unpause returns when the engine has unpaused the container or does not know it, or has refused for long enough.
func (t target) unpause() {
	ctx, cancel := context.WithTimeout(context.Background(), unpausePatience)
	defer cancel()

	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", t.Socket) }
	engine := http.Client{Timeout: unpausePatience, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}

	for ok := true; ok; ok = async.Sleep(ctx, unpauseEvery) {
		response, err := engine.Post("http://docker/containers/"+url.PathEscape(t.Container)+"/unpause", "", nil)
		if err != nil {
			continue
		}

		_ = response.Body.Close()
		if response.StatusCode == http.StatusNoContent || response.StatusCode == http.StatusNotFound {
			return
		}
	}
}
