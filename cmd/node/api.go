package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/credentials"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/openfiles"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/monitoring/nodereport"
	"github.com/pacelinehq/paceline/monitoring/notify"
)

// acceptedTime is how long the last connections of a node that yields have to send their requests.
const acceptedTime = 100 * time.Millisecond

// apiServer is the node's API with its listener. That is opened first of all, and the server is made last.
type apiServer struct {
	*httpapi.Server
	listener   net.Listener
	localToken string

	cluster *cluster.Cluster
	failed  failure
	log     *slog.Logger
}

// listenAPI opens the API's address.
func (n *Node) listenAPI() error {
	if n.env.NoAPI {
		return nil
	}
	l, err := n.env.Sockets.ListenDirect("api", n.cfg.APIAddr)
	if err != nil {
		return config.ListenError("API address", "api-addr", n.cfg.APIAddr, err)
	}
	n.cfg.APIAddr = l.Addr().String()

	a := &apiServer{listener: l, failed: n.failed, log: n.log}
	n.api = a
	n.components.add(component{name: "API", report: a.report, on: hooks{
		serveAPI:      n.loops.start(a.serve, a.endOpenTimes),
		failReadiness: func(context.Context) { a.NotReady("the node is stopping") },
		yieldAPI:      a.yield,
		finishAPI:     a.finish,
		release:       func(context.Context) { _ = l.Close() },
	}})
	return nil
}

// newAPI makes the API's server from what all components supply.
func (n *Node) newAPI() (err error) {
	if n.cfg.DebugAddr != "" {
		profiles := func(ctx context.Context) { serveProfiles(ctx, n.cfg.DebugAddr, n.log) }
		n.components.add(component{name: "profiles", on: hooks{serveAPI: n.loops.start(profiles)}})
	}
	if n.env.NoAPI {
		return nil
	}

	if err := n.certs.Load(); err != nil {
		return err
	}
	localToken := credentials.NewLocalToken
	if n.env.Takeover != nil { // clients that wait have read it already
		localToken = credentials.KeepLocalToken
	}
	n.api.localToken, err = localToken(&n.cfg, n.log)
	if err != nil {
		return err
	}

	cfg := httpapi.Config{
		Node: n.cfg.Name, Version: n.cfg.Version, Manual: n.cfg.Manual, Connections: apiConnections(), Ready: n.ownChecks,
		Cluster: apiCluster{portGuard{n.cluster, n.remote.ports}, n.cfg.Name, n.started}, Secrets: n.cluster, AskToLeave: n.cluster.AskToLeave,
		Inviter: credentials.Inviter{Cluster: n.cluster, Config: &n.cfg}, Notifiers: notify.NewSender(n.cfg.Name, n.cluster, nil),
		TokenFile: n.cfg.TokenFile, OwnToken: n.api.localToken, Open: n.access.IsOpen, Secure: n.access.SecureHTTP,
		AllowHosts: n.cfg.AllowHosts, AllowEnv: n.cfg.Allows().Environment, Registerer: n.reg, Gatherer: n.reg, Logger: n.log,
	}
	if n.cluster.HasKey() {
		cfg.Authority = n.certs.Authority
	}
	n.remote.supply(&cfg, n.cluster)
	n.components.fill(&cfg, func(c component) func(*httpapi.Config) { return c.api })

	n.components.add(component{name: "traffic history", on: hooks{serve: n.loops.start(n.remote.traffic.Record)}})
	n.api.cluster = n.cluster
	n.api.Server, err = httpapi.New(cfg)
	return err
}

// apiConnections keeps the API within half of the descriptors that traffic leaves, or five eighths with its own reserve.
// Raft and checks have the rest.
func apiConnections() int {
	_, reserve := openfiles.Divide(openfiles.Limit())
	return int(min(reserve/2, httpapi.DefaultConnections))
}

func (a *apiServer) serve(context.Context) {
	if err := a.Serve(a.listener); err != nil {
		a.failed.report(fmt.Errorf("the API server stopped: %w", err))
	}
}

// endOpenTimes ends what unauthenticated clients have begun at the API, once the cluster is secured.
func (a *apiServer) endOpenTimes(ctx context.Context) {
	select {
	case <-a.cluster.WhenClosed():
		a.EndLocal()
	case <-ctx.Done():
	}
}

// yield stops accepting connections, so that new ones wait for the successor.
func (a *apiServer) yield(ctx context.Context) {
	_ = a.listener.Close()
	async.Sleep(ctx, acceptedTime)
}

func (a *apiServer) finish(ctx context.Context) {
	if within(ctx, requestsTimeout, a.Shutdown) != nil {
		a.log.Warn("API requests did not finish in time; closing their connections", "waited", requestsTimeout)
	}
}

func (a *apiServer) report(r *diagnosis.Report) {
	now := a.cluster.Now()
	nodereport.Port(r, "API", a.Connections(), now)

	for _, u := range a.Waits() {
		if !u.FullSince.IsZero() {
			r.FullPools = append(r.FullPools, diagnosis.FullPool{Name: u.Name, Limit: u.Limit, Since: now.Add(-time.Since(u.FullSince))})
		}
	}
}

// LocalToken is the token that the node has written into its data directory; "" without the API.
func (n *Node) LocalToken() string {
	if n.api == nil {
		return ""
	}
	return n.api.localToken
}
