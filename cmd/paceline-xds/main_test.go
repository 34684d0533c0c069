package main_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	endpointv3 "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	discoveryv3 "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	main "github.com/pacelinehq/paceline/cmd/paceline-xds"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// A node serves what its cluster runs, and tells its clients when it stops.
func TestXDS(t *testing.T) {
	server := main.XDSServer()
	server.Addr = "127.0.0.1:0"
	cfg := config.Config{
		Name: "n1", DataDir: t.TempDir(), PeerAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0", APIAddr: "127.0.0.1:0",
		TrafficAddr: "off", RedisAddr: "off", RedisClusterAddr: "off", Added: []*config.AddedServer{server}, Logger: slog.New(slog.DiscardHandler),
	}
	n, err := node.New(cfg.WithDefaults(), node.Environment{Drivers: []driver.Driver{fake.New("process", fake.Hooks{})}})
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, cmd := range []fsm.Command{
		fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand}},
		fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MinSize: 2, Desired: 2, MaxSize: 2}},
	} {
		if _, err := n.Cluster().Propose(ctx, cmd); err != nil {
			t.Fatal(err)
		}
	}
	conn, err := grpc.NewClient(server.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	req := &discoveryv3.DiscoveryRequest{TypeUrl: resource.EndpointType, ResourceNames: []string{"web"}}
	var stream discoveryv3.AggregatedDiscoveryService_StreamAggregatedResourcesClient
	for passing := 0; passing < 2; {
		if stream == nil {
			if stream, err = discoveryv3.NewAggregatedDiscoveryServiceClient(conn).StreamAggregatedResources(ctx); err != nil {
				t.Fatal(err)
			}
			req.ResponseNonce = ""
		}
		_ = stream.Send(req) // Recv says why when it fails
		resp, err := stream.Recv()
		if status.Code(err) == codes.Unavailable {
			stream = nil // no leader has confirmed the node's state yet
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		req.ResponseNonce, req.VersionInfo, passing = resp.Nonce, resp.VersionInfo, 0
		for _, r := range resp.Resources {
			var list endpointv3.ClusterLoadAssignment
			if err := r.UnmarshalTo(&list); err != nil {
				t.Fatal(err)
			}
			for _, l := range list.Endpoints {
				passing += len(l.LbEndpoints)
			}
		}
	}
	if err := n.Stop(ctx); err != nil {
		t.Error("stop:", err)
	}
	for err == nil {
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.Unavailable {
		t.Errorf("at the end of the node: %v", err)
	}
}
