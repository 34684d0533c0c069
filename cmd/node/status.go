package node

import (
	"cmp"
	"context"
	"log/slog"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/volumes"
)

// statusView describes the cluster as this node sees it.
type statusView struct {
	cfg        *config.Config
	cluster    *cluster.Cluster
	drivers    drivers // only those that the node lists
	conditions func() []fsm.NodeCondition
}

func (n *Node) statusView() statusView {
	return statusView{cfg: &n.cfg, cluster: n.cluster, drivers: n.drivers.named(n.row.Drivers), conditions: n.conditions}
}

// status describes the cluster in the API's words.
func (v statusView) status() client.ClusterStatus {
	st := v.cluster.Status()
	out := client.ClusterStatus{
		ID: st.ClusterID, Leader: st.Leader, Term: st.Term, Index: st.Index, Problem: st.Problem,
		Members:  make([]client.Member, len(st.Members)),
		Quorum:   client.Quorum(st.Quorum),
		Insecure: v.insecure(),

		FeatureLevel: v.cluster.State().Level(),
	}
	out.Problem = cmp.Or(out.Problem, st.DigestAlarm)
	if out.Problem == "" {
		out.Problem = diskProblem(v.conditions())
	}
	for k, m := range st.Members {
		out.Members[k] = client.Member{
			Name: m.Name, Role: m.Role, Status: string(m.Status), Zone: m.Zone, API: m.API, LastContactMs: m.LastContactMs,
			HeldFeatureLevel: m.HeldFeatureLevel, Problem: m.Problem,
		}
	}
	for _, f := range st.Foreign {
		out.Foreign = append(out.Foreign, client.ForeignPeer(f))
	}
	for name := range v.cluster.State().Members.All() {
		if !slices.ContainsFunc(out.Members, func(m client.Member) bool { return m.Name == name }) {
			out.Away = append(out.Away, name)
		}
	}
	return out
}

// diskProblem says that a node's own disk is full or stalled; "" if it is neither. A follower with such
// a disk still hears the leader, so Raft reports no problem.
func diskProblem(own []fsm.NodeCondition) string {
	for _, c := range own {
		if c.Type == fsm.ConditionDiskFull {
			return "the disk is full: " + c.Message
		}
		if c.Type == fsm.ConditionDiskStalled {
			return "the disk has stalled: " + c.Message
		}
	}
	return ""
}

// insecure lists what unauthenticated clients can do at this node, one sentence for each insecure setting.
func (v statusView) insecure() (doors []string) {
	if v.cluster.HasKey() && !v.cluster.Closed() {
		doors = append(doors, "anyone who can reach the peer ports controls the cluster, until all nodes have the cluster key: "+cmp.Or(v.cluster.Missing(), "securing the cluster now"))
	} else if !v.cluster.HasKey() {
		doors = append(doors, "anyone who can reach the peer ports controls the cluster; see --cluster-key-file")
	}
	if !v.cluster.Closed() && v.cfg.TokenFile == "" && !config.IsLoopback(v.cfg.APIAddr) {
		doors = append(doors, "anyone who can reach the API controls the cluster; see --token-file")
	}
	switch v.cfg.OpenAPI {
	case config.OpenMachine:
		doors = append(doors, "any program on this machine controls the cluster, because --open-api is set")
	case config.OpenContainer:
		doors = append(doors, "any client on this container's networks controls the cluster, because --open-api is set")
	default: // with an open API, programs need no key
		doors = append(doors, v.exposedKeys()...)
	}
	return doors
}

// exposer is a driver that knows whether its instances can read a file.
type exposer interface{ Exposes(file string) bool }

// exposedKeys lists the keys of this node that uploaded programs can read, as warnings.
func (v statusView) exposedKeys() (doors []string) {
	c := v.cfg
	for _, each := range v.drivers {
		d, can := each.(exposer)
		if !can || !c.AllowsArtifacts() {
			continue
		}
		if d.Exposes(c.DataDir) {
			return []string{"uploaded programs can read this node's keys, because they run as the node's user and Landlock is not enforced; " +
				"run the node on Linux 5.19 or later with a --data-dir such as /var/lib/paceline, or as root (" + permit.RootDropIn + ")"}
		}
		if confiner, canTell := each.(volumes.Confiner); canTell && c.Docker.On && !confiner.Confines() {
			doors = append(doors, "uploaded programs can read the files of containers that have their user, because Landlock is not enforced; "+
				"run the node on Linux 5.19 or later with a --data-dir such as /var/lib/paceline")
		}
		for flag, file := range c.SecretFiles() {
			if file != "" && d.Exposes(file) {
				doors = append(doors, "uploaded programs can read the --"+flag+", because they run as the node's user; move it into the data directory")
			}
		}
	}
	slices.Sort(doors)
	return doors
}

// logInsecure logs each insecure setting. One that was chosen on purpose for the programs of this machine is no warning.
func (v statusView) logInsecure(ctx context.Context, log *slog.Logger) {
	level := slog.LevelWarn
	if v.cluster.Closed() {
		level = slog.LevelInfo
	}

	for _, door := range v.insecure() {
		log.Log(ctx, level, "INSECURE: "+door)
	}
}
