package node

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// With --advertise auto, a machine whose private interface is not up yet finds a route to its peers all the same: the default
// one, with its public address. So a member remembers its address, waits for it at the start, and restarts if it comes later.

const (
	// fileAddress has the detected address with which the node last registered.
	fileAddress = "address"
	// addressWait is how long a start waits for the interface.
	addressWait = 30 * time.Second
	// addressSettles is how long a node must have run without that interface before it counts as moved.
	addressSettles = 10 * time.Minute
)

// addressBackoff is the pause between two looks at the routes.
var addressBackoff = async.Backoff{First: 250 * time.Millisecond, Max: 4 * time.Second}

// routes is what a machine's routing table says now.
type routes struct {
	// toPeers and byDefault are the addresses from which the machine would send; "" for no route.
	toPeers, byDefault string
	subnets            []*net.IPNet
}

func readRoutes(cfg *config.Config) (r routes) {
	r.toPeers, _ = cluster.AdvertisedHost("auto", cfg.PeerAddr, cfg.Join)
	r.byDefault, _ = cluster.AdvertisedHost("auto", cfg.PeerAddr, nil)

	addrs, _ := net.InterfaceAddrs() // without them, a changed address is only waited for
	for _, addr := range addrs {
		if subnet, is := addr.(*net.IPNet); is {
			r.subnets = append(r.subnets, subnet)
		}
	}
	return r
}

// lackInterfaceOf reports whether the interface that had an address seems not to be up: no particular route leads to the peers,
// and the machine has no other address in that network.
func (r routes) lackInterfaceOf(previous string) bool {
	ip := net.ParseIP(previous)
	if ip == nil || r.toPeers == previous || (r.toPeers != "" && r.toPeers != r.byDefault) {
		return false
	}

	for _, subnet := range r.subnets {
		if subnet.Contains(ip) && subnet.IP.String() == r.toPeers {
			return false
		}
	}
	return true
}

func detectsAddress(cfg *config.Config) bool { return cfg.Advertise == "auto" && len(cfg.Join) > 0 }

// previousAddress returns "" if the node has none, or it cannot be read.
func previousAddress(cfg *config.Config) string {
	text, _ := os.ReadFile(filepath.Join(cfg.DataDir, fileAddress))
	return strings.TrimSpace(string(text))
}

// AwaitAddress gives the interface that had the node's address some time to come up. Call it before [New].
func AwaitAddress(ctx context.Context, cfg config.Config) {
	if cfg.Normalise() != nil || !detectsAddress(&cfg) {
		return
	}

	previous := previousAddress(&cfg)
	if !readRoutes(&cfg).lackInterfaceOf(previous) {
		return
	}

	cfg.Logger.Warn("waiting for the network interface that had this node's address", "address", previous, "at_most", addressWait)
	ctx, cancel := context.WithTimeout(ctx, addressWait)
	defer cancel()
	for async.Sleep(ctx, addressBackoff.First) {
		if !readRoutes(&cfg).lackInterfaceOf(previous) {
			return
		}
	}
}

// addressKeeper follows the address of a node that detects it.
type addressKeeper struct {
	cfg          *config.Config
	started      routes
	isRegistered func() bool
	failed       failure
	log          *slog.Logger
}

// newAddressKeeper reads the routes before the cluster chooses its address by them.
func (n *Node) newAddressKeeper() error {
	if !detectsAddress(&n.cfg) {
		return nil
	}

	isRegistered := func() bool { return n.registration.registered.Load() } // the registration is made later
	k := &addressKeeper{cfg: &n.cfg, started: readRoutes(&n.cfg), isRegistered: isRegistered, failed: n.failed, log: n.log}
	n.components.add(component{name: "address", on: hooks{observe: n.loops.start(k.run)}}) // with a wrong address, the level may never arrive
	return nil
}

// run records the node's address once the cluster has reached it there. If the node may have started without its
// interface, it restarts when that is up.
func (k *addressKeeper) run(ctx context.Context) {
	started, previous := k.started, previousAddress(k.cfg)
	isRecorded := previous == started.toPeers
	isAwaited := started.lackInterfaceOf(previous)
	// Without a record, as after an upgrade, an address of the default route may be the wrong one, too.
	isDoubted := previous == "" && started.toPeers == started.byDefault
	settles := time.Now().Add(addressSettles)

	for pause := addressBackoff.First; (isAwaited || isDoubted || !isRecorded) && async.Sleep(ctx, pause); pause = addressBackoff.Next(pause) {
		isSettled := time.Now().After(settles)
		isDoubted = isDoubted && !isSettled
		if !isRecorded && k.isRegistered() && (!isAwaited || isSettled) {
			isRecorded = durable.WriteFile(filepath.Join(k.cfg.DataDir, fileAddress), []byte(started.toPeers+"\n")) == nil
		}
		if !isAwaited && !isDoubted {
			continue
		}

		now := readRoutes(k.cfg)
		isBetter := now.toPeers == previous || now.toPeers != now.byDefault
		if isBetter && now.toPeers != "" && now.toPeers != started.toPeers {
			k.log.Warn("the network interface has come up; restarting with its address", "address", now.toPeers, "was", started.toPeers)
			k.failed.report(fmt.Errorf("%w: its address has changed to %s", ErrRestart, now.toPeers))
			return
		}
	}
}
