package agent_test

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/nofiles"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
)

func TestNetworkChecksWithoutDescriptorsAreInconclusive(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, l.Close()) }()

	a := agent.New(agent.Config{Node: node, Cluster: newCluster()})
	nofiles.During(t, func() {
		for _, kind := range []string{fsm.CheckHTTP, fsm.CheckTCP, fsm.CheckGRPC} {
			err := a.Ask(t.Context(), l.Addr().String(), fsm.HealthCheck{Type: kind, Timeout: fsm.Duration(time.Minute)})
			if !errors.Is(err, driver.ErrNotChecked) {
				t.Errorf("%s: %v", kind, err)
			}
		}
	})
}

func TestHeartbeatsAreNotMissedWithoutDescriptors(t *testing.T) {
	inBubble(t, func(tpl *fsm.Template) { tpl.HealthCheck = &fsm.HealthCheck{Type: fsm.CheckTTL} }, func(w *world) {
		w.launchAndWait("i1")
		_, err := w.agent.Heartbeat(w.t.Context(), "i1", nil)
		must(t, err)

		nofiles.During(t, func() { w.pass(time.Minute) })
		w.want(t, "i1", fsm.Running, fsm.Healthy)

		w.pass(15 * time.Second)
		w.want(t, "i1", fsm.Running, fsm.Unhealthy)
	})
}
