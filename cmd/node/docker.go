package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/ulimit"
	"github.com/pacelinehq/paceline/routing/hostnames"
	"github.com/pacelinehq/paceline/routing/portstream"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// imageCleanupEvery is the time between two looks for unused images, and bounds each.
const imageCleanupEvery = time.Minute

// addDockerDriver makes the driver of containers, with their host names and their connections to undeclared ports.
func (n *Node) addDockerDriver() error {
	dir := filepath.Join(n.cfg.DataDir, containersDir)
	if !n.cfg.Docker.On {
		if docker.HasRunning(dir) {
			return fsm.Errorf(fsm.Conflict, "node", n.cfg.Name, "has running containers, which would be left unmanaged without --docker").
				WithHint("start the node with --docker and drain it first, or remove the containers manually and then delete %s", dir)
		}
		return nil
	}
	cfg, err := dockerConfig(&n.cfg, dir, n.log)
	if err != nil {
		return err
	}

	var d *docker.Driver // it needs the names, and they need it once they run
	streams := portstream.New(portstream.Config{
		Node: n.cfg.Name, Cluster: n.cluster, Logger: n.log,
		DialInstance: func(ctx context.Context, id string, port int) (*net.TCPConn, error) {
			return d.DialInstance(ctx, id, port)
		},
	})
	streams.Register(n.reg)
	n.cluster.HandlePortStreams(streams.Serve)

	relays, err := filepath.Abs(filepath.Join(dir, ".relays"))
	if err != nil {
		return err
	}
	names := hostnames.New(hostnames.Config{
		Node: n.cfg.Name, Cluster: n.cluster, Dir: relays, ProxyAddress: n.internalAddress, Stale: n.cluster.Stale, DialListed: streams.Dial, Logger: n.log,
		FailsLocally:  func(id string) bool { return n.agent.FailsTrafficCheck(id) }, // the agent is made later
		RelayNetworks: func(ctx context.Context, group string) ([]string, error) { return d.RelayNetworks(ctx, group) },
	})

	cfg.HostNames = names
	if d, err = docker.New(cfg); err != nil {
		return err
	}
	n.drivers = append(n.drivers, d)

	serveNames := func(ctx context.Context) {
		defer streams.Close()
		names.Run(ctx, d.UpdateHostNames)
	}
	n.components.add(component{name: "host names", on: hooks{serve: n.loops.start(serveNames)}, metrics: []prometheus.Collector{names}})
	cleanUp := func(ctx context.Context) { removeUnusedImages(ctx, d, n.cluster, n.log) }
	n.components.add(component{name: "image cleanup", on: hooks{serve: n.loops.start(cleanUp)}})

	n.remote.images.Serve(d, n.cluster)
	n.remote.images.ServeVolumes(inImageOrArtifact(n.artifactDir, d.ImageVolumes))
	n.remote.images.ServeHealthChecks(inImageOrArtifact(n.artifactDir, d.ImageHasHealthCheck))
	return nil
}

// dockerConfig returns the driver's settings from the flags.
func dockerConfig(flags *config.Config, dir string, log *slog.Logger) (docker.Config, error) {
	c := flags.Docker
	cfg := docker.Config{
		Socket: c.Socket, Dir: dir, Node: flags.Name,
		Images: flags.Allows().Images, Networks: c.Networks, TrustsDeployers: flags.TrustDeployers,
		Host: flags.InstanceHost(), Logger: log,
	}
	uid, gid, err := flags.User()
	if err != nil {
		return cfg, err
	}
	if !c.AllowRoot {
		cfg.User = fmt.Sprintf("%d:%d", uid, gid)
	}
	if !c.AllowRoot && flags.InstanceUser == "" && os.Geteuid() != 0 { // it needs no helper for its own user's files
		cfg.VolumeUser = fmt.Sprintf("%d:%d", os.Geteuid(), os.Getegid())
	}
	if cfg.PortMin, cfg.PortMax, err = flags.PortRange(); err != nil {
		return cfg, err
	}
	cfg.MaxLimits, err = ulimit.Parse(c.MaxLimits)
	return cfg, err
}

// internalAddress returns where the node's processes reach an internal port, or "" if that is not open.
func (n *Node) internalAddress(ctx context.Context, port int) string {
	if n.internal == nil {
		return ""
	}
	return n.internal.Address(ctx, port)
}

// artifactDir returns where the artifact with a digest is unpacked.
func (n *Node) artifactDir(ctx context.Context, digest string) (string, error) {
	if n.artifacts == nil {
		return "", fsm.Errorf(fsm.Unavailable, "node", n.cfg.Name, "does not store artifacts")
	}
	return n.artifacts.Dir(ctx, digest)
}

// inImageOrArtifact makes a function that looks into an unpacked archive take the digest of an artifact.
func inImageOrArtifact[T any](dirOf func(context.Context, string) (string, error), inspect remote.Inspection[T]) remote.Inspection[T] {
	return func(ctx context.Context, image, artifact string) (unknown T, _ error) {
		if artifact == "" {
			return inspect(ctx, image, "")
		}

		dir, err := dirOf(ctx, artifact)
		if err != nil {
			return unknown, err
		}
		return inspect(ctx, image, dir)
	}
}

// removeUnusedImages runs until ctx ends.
func removeUnusedImages(ctx context.Context, d *docker.Driver, c *cluster.Cluster, log *slog.Logger) {
	level := slog.LevelWarn
	for async.Sleep(ctx, imageCleanupEvery) {
		limited, cancel := context.WithTimeout(ctx, imageCleanupEvery)
		if err := d.RemoveUnusedImages(limited, c.State(), c.StrongState, time.Now()); err != nil {
			log.Log(ctx, level, "cannot remove unused images; the next look tries again", "error", err)
			level = slog.LevelDebug
		}
		cancel()
	}
}
