package hostnames_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/scaling/instance/relay"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRelayResetsConnectionsToALostInstance(t *testing.T) {
	s := newScene(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	instance, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer instance.Close() //nolint:errcheck // the test is over

	address := harness.FreeAddr(t)
	host, port, _ := net.SplitHostPort(address)
	s.group(fsm.Group{Name: "shop-db", Project: "shop"}, func(t *fsm.Template) {
		t.Networking.ContainerPort, _ = strconv.Atoi(port)
		t.HealthCheck = &fsm.HealthCheck{Type: fsm.CheckTCP} // so that nothing probes the port
	})
	s.Run("shop-db", "i1", "n1", instance.Addr().String(), fsm.Healthy)

	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		relay.Run(ctx, relay.Config{Dir: s.service.Dir(), Group: "shop-db", Host: host, Logger: slog.New(slog.DiscardHandler)})
	})
	must(t, s.service.Await(ctx, "shop-db"))

	client, err := net.Dial("tcp", address)
	must(t, err)
	defer client.Close() //nolint:errcheck // it was reset
	server, err := instance.Accept()
	must(t, err)
	defer server.Close() //nolint:errcheck // it was reset

	s.Must(fsm.RemoveNode{Node: "n1"})
	if _, err := io.ReadAll(client); !errors.Is(err, syscall.ECONNRESET) || ctx.Err() != nil {
		t.Fatalf("the client reads %v; the test's context has %v", err, ctx.Err())
	}

	registry := prometheus.NewRegistry()
	registry.MustRegister(s.service)
	for async.Sleep(ctx, time.Millisecond) {
		families, err := registry.Gather()
		must(t, err)
		if families[0].GetMetric()[0].GetCounter().GetValue() == 1 {
			return
		}
	}
	t.Error("the reset was not counted")
}
