// Command paceline-xds is paceline with one more server: xDS for gRPC clients.
package main

import (
	"context"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/routing/xds"
)

// version is set by the build.
var version = "dev"

func main() { os.Exit(app.Main(version, xdsServer())) }

// xdsServer is what the program adds to its node.
func xdsServer() *config.AddedServer {
	return &config.AddedServer{Flag: "xds-addr", Use: "xDS server", Port: config.XDSPort, Serve: serve}
}

// stopTimeout bounds the end of the server: its clients are told, and go on with
// what they know. Those that do not read are cut off.
const stopTimeout = time.Second

func serve(ctx context.Context, l net.Listener, c *cluster.Cluster, metrics prometheus.Registerer, log *slog.Logger) error {
	defer l.Close()
	s, err := xds.New(xds.Config{Node: c.Status().Node, Cluster: c, Ready: c.Halted, Registerer: metrics, Logger: log})
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() {
		end, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		_ = s.Shutdown(end)
	})
	return s.Serve(l)
}
