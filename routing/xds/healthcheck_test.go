package xds_test

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
)

// refusing is a health service whose calls fail.
type refusing struct {
	healthv1.UnimplementedHealthServer
}

func (refusing) Check(context.Context, *healthv1.HealthCheckRequest) (*healthv1.HealthCheckResponse, error) {
	return nil, status.Error(codes.Unavailable, "datenbank: 100% überlastet")
}

// TestHealthChecks asks servers of grpc-go as agents do, who speak gRPC by hand.
// It is here because the module of the agents does without grpc-go.
func TestHealthChecks(t *testing.T) {
	h := health.NewServer()
	h.SetServingStatus("shop.Cart", healthv1.HealthCheckResponse_SERVING)
	h.SetServingStatus("shop.Pay", healthv1.HealthCheckResponse_NOT_SERVING)
	h.SetServingStatus("shop.New", healthv1.HealthCheckResponse_UNKNOWN)
	ended := health.NewServer()
	ended.Shutdown()
	known := newBackendWith(t, h)
	for _, c := range []struct {
		server        *backend
		service, want string
	}{
		{known, "", ""},
		{known, "shop.Cart", ""},
		{known, "shop.Pay", "returned NOT_SERVING"},
		{known, "shop.New", "returned UNKNOWN"},
		{known, "shop.Other", `unknown gRPC health service name "shop.Other"`},
		{newBackendWith(t, ended), "", "returned NOT_SERVING"},
		{newBackendWith(t, refusing{}), "", "returned gRPC status 14: datenbank: 100% überlastet"},
		{newBackendWith(t, nil), "", "has no gRPC health service (grpc.health.v1)"},
	} {
		got := ""
		check := fsm.HealthCheck{Type: fsm.CheckGRPC, Service: c.service, Timeout: fsm.Duration(patience)}
		if err := agent.New(agent.Config{Node: "n1"}).Ask(t.Context(), c.server.addr, check); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("service %q: got %q, want %q", c.service, got, c.want)
		}
	}
}
