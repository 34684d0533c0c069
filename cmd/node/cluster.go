package node

import (
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/credentials"
	"github.com/pacelinehq/paceline/fsm"
)

func (n *Node) newCluster(log *slog.Logger) (err error) {
	incarnation := uint64(time.Now().UnixNano())
	if n.env.isOnMachine() {
		if incarnation, err = nextIncarnation(n.cfg.DataDir, time.Now()); err != nil {
			return err
		}
	}
	if !n.env.NoAPI {
		n.reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
		n.reg.MustRegister(n.env.Collectors...)
	}
	timing := cluster.LAN()
	if n.cfg.Profile == "wan" {
		timing = cluster.WAN()
	}
	if n.env.Timing != nil {
		n.env.Timing(&timing)
	}
	keys := n.env.Keys
	if n.env.isOnMachine() && keys == nil {
		if keys, err = credentials.ClusterKeys(&n.cfg); err != nil {
			return err
		}
		if keys == nil {
			if err := n.cfg.CheckExposed(); err != nil {
				return err
			}
			if err := n.cfg.CheckHTTPSWithoutKey(); err != nil {
				return err
			}
		}
	}
	if err := n.newTrail(); err != nil {
		return err
	}

	held := n.env.Takeover.heldLevel(n.cfg.HoldFeatureLevel)
	cfg := cluster.Config{
		Name: n.cfg.Name, Zone: n.cfg.Zone, DataDir: config.RaftDir(n.cfg.DataDir), Incarnation: incarnation,
		PeerAddr: n.cfg.PeerAddr, GossipAddr: n.cfg.GossipAddr,
		AdvertisePeer: n.cfg.Advertise, AdvertiseGossip: n.cfg.Advertise, APIAddr: n.cfg.AdvertisedAPI(),
		BootstrapExpect: n.cfg.BootstrapExpect, Join: n.cfg.Join,
		NonVoter: n.cfg.NonVoter, MaxVoters: n.cfg.MaxVoters, DeadVoterGrace: n.cfg.DeadNodeGrace, HoldFeatureLevel: held, Keys: keys,
		HoldsForTakeover: held != n.cfg.HoldFeatureLevel,
		Timing:           timing, LogStore: n.cfg.LogStore, DiskRestartDelay: n.env.diskRestartDelay,
		Logger: log, Metrics: n.reg, Network: n.env.Network, Storage: n.env.Storage, Clock: n.env.Clock,
		OnDropout: n.instability.NoteDropout, OnLoss: n.saveLoss, Conditions: n.conditions, Omit: n.env.Omit,
		OnOldLog: func(last uint64) error { return n.volumes.hold(last) }, // the volumes are made later
	}
	if n.trail != nil {
		cfg.Trail = n.trail
	}
	if n.cluster, err = cluster.Open(cfg); err != nil {
		return err
	}

	n.remote.connect(n.cfg.Name, n.cluster, n.log)
	n.certs = credentials.NewCertificates(&n.cfg, n.cluster, n.log)
	n.access = credentials.NewAccess(&n.cfg, n.cluster, n.certs)
	n.row = fsm.Node{
		Name: n.cfg.Name, Incarnation: incarnation, Zone: n.cfg.Zone, Labels: n.cfg.Labels,
		Resources: offered(&n.cfg), API: n.cfg.AdvertisedAPI(), Version: n.cfg.Version,
		PrivateInstances: new(n.cfg.PrivateInstances()),
	}
	return nil
}

// view is what the loops and the agent see of the cluster.
func (n *Node) view() Cluster {
	if n.env.Wrap != nil {
		return n.env.Wrap(n.cluster)
	}
	return n.cluster
}
