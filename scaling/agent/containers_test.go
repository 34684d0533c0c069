package agent_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

func TestSlowPullHoldsUpNothing(t *testing.T) {
	inBubble(t, func(t *fsm.Template) { t.Driver = fsm.DriverDocker }, func(w *world) {
		w.stop()
		w.drivers = append(w.drivers, fake.New(fsm.DriverDocker, fake.Hooks{Start: func(ctx context.Context, _ driver.Spec) error {
			<-ctx.Done()
			return ctx.Err()
		}}))
		w.start()
		w.launchAndWait("1", "2", "3", "4", "5", "6", "7", "8")
		w.launch("queued")
		w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "local", Driver: "fake"}}, fsm.PutGroup{Group: fsm.Group{Name: "local", Template: "local", MaxSize: 1}},
			fsm.LaunchInstances{Group: "local", Term: 1, Launches: []fsm.Launch{{ID: "local", Node: node}}})
		w.pass(time.Second)
		w.want(t, "local", fsm.Running, fsm.Healthy)
		for _, id := range []string{"queued", "1"} {
			w.Must(fsm.StopInstances{Instances: []string{id}})
			w.pass(time.Second)
			w.want(t, id, fsm.Stopped, fsm.Unknown)
		}
	})
}

func TestTCPCheckSeesThroughTheEnginesProxy(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	ask := func(driver string) error {
		c := newCluster()
		c.Must(fsm.InitCluster{ID: "c1"}, fsm.RegisterNode{Node: fsm.Node{Name: node, Incarnation: 1}},
			fsm.PutTemplate{Template: fsm.Template{Name: "app", Driver: driver}}, fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "app", MaxSize: 1}})
		c.Run("web", "a", node, l.Addr().String(), fsm.Healthy)
		return agent.New(agent.Config{Node: "n2", Cluster: c}).Ask(t.Context(), l.Addr().String(), fsm.HealthCheck{Type: fsm.CheckTCP, Timeout: fsm.Duration(time.Minute)})
	}
	if err := ask(fsm.DriverDocker); err != nil {
		t.Errorf("a silent container: %v", err)
	}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			_ = c.Close()
		}
	}()
	drivertest.Eventually(t, "a container that closes at once fails", func() bool { return ask(fsm.DriverDocker) != nil })
	if err := ask("fake"); err != nil {
		t.Errorf("another instance that closes at once: %v", err)
	}
}
