package node_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// holdingServers is a driver whose instances send the head of the response to a POST at once, with their ID, and the
// body only when release is closed.
type holdingServers struct {
	driver.Driver
	t       *testing.T
	release <-chan struct{}
}

func (d holdingServers) Start(ctx context.Context, spec driver.Spec) (driver.Status, error) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Served-By", spec.ID)
		_, _ = io.WriteString(w, "begun")
		_ = http.NewResponseController(w).Flush()
		<-d.release
	}))
	context.AfterFunc(d.t.Context(), s.Close)

	status, err := d.Driver.Start(ctx, spec)
	status.Address = s.Listener.Addr().String()
	return status, err
}

// The instance's own node has no request in flight: it must ask the others.
func TestADrainWaitsForARequestOnAnotherNode(t *testing.T) {
	t.Parallel()
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	nodes := startNodes(t, true, func(_ *config.Config, env *node.Environment) {
		env.Drivers[0] = holdingServers{env.Drivers[0], t, released}
	})

	const hour = fsm.Duration(time.Hour)
	program, web := template("web", fsm.HealthCheck{Type: fsm.CheckNone}), group("web", 1)
	program.Template.Stop = &fsm.Stop{Drain: hour}
	web.Group.Service = &fsm.Service{Timeouts: fsm.Timeouts{Request: hour, Stall: hour}}
	propose(t, nodes, program, web)
	first := running(t, nodes[0], "web", 1, fsm.Healthy)[0]

	other := nodes[slices.IndexFunc([]string{"n1", "n2"}, func(name string) bool { return name != first.Node })]
	transport := &http.Transport{DisableKeepAlives: true}
	var resp *http.Response
	eventually(t, "a request is in flight", func() bool {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+other.Traffic(), strings.NewReader("order"))
		must(t, err)
		resp, err = transport.RoundTrip(req)
		if err == nil && resp.StatusCode != http.StatusOK {
			_ = resp.Body.Close()
		}
		return err == nil && resp.StatusCode == http.StatusOK
	})
	defer func() { _ = resp.Body.Close() }()

	hasEnded := func(id string) bool {
		i, ok := nodes[0].Cluster().State().Instances.Get(id)
		return ok && i.State.Terminal()
	}
	busy := resp.Header.Get("X-Served-By")
	propose(t, nodes, fsm.StopInstances{Instances: []string{busy}})

	// Its replacement, which is idle, begins to drain later and stops sooner.
	idle := busy
	eventually(t, "it is replaced", func() bool {
		idle = running(t, nodes[0], "web", 1, fsm.Healthy)[0].ID
		return idle != busy
	})
	propose(t, nodes, fsm.StopInstances{Instances: []string{idle}})
	eventually(t, "the idle instance stops", func() bool { return hasEnded(idle) })
	if hasEnded(busy) {
		t.Error("the instance was stopped with a request in flight")
	}

	release()
	_, err := io.Copy(io.Discard, resp.Body)
	must(t, err)
	eventually(t, "the instance stops after its request", func() bool { return hasEnded(busy) })
}
