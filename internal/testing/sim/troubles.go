package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// TroubleKind is a kind of client error or lost redundancy that status has to name.
type TroubleKind string

// The kinds of trouble. They are read from the machines and from probes, never from a node's view.
const (
	NodeMissing      TroubleKind = "the process does not run"
	DiskIsFull       TroubleKind = "the disk is full"
	DiskIsStalled    TroubleKind = "the disk is stalled"
	NoSpareVoter     TroubleKind = "only two nodes can vote"
	InstancesMissing TroubleKind = "fewer instances run than the minimum"
	ReplicasMissing  TroubleKind = "fewer machines work than a shard has replicas"
	WritesFail       TroubleKind = "writes fail"
	KeysFail         TroubleKind = "writes of a key fail"
	LinkIsBroken     TroubleKind = "the link between two working nodes is broken"
)

// Trouble is something that is really wrong with a node, a group, a keyspace, or the cluster ("").
type Trouble struct {
	Kind    TroubleKind
	Subject string
}

// IsNamedIn reports whether the diagnosis of a node points a reader to the trouble.
func (t Trouble) IsNamedIn(r diagnosis.Result, at string) bool {
	if slices.ContainsFunc(r.Warnings, t.isNamedByWarning) {
		return true
	}
	return slices.ContainsFunc(r.Problems, func(p client.StatusProblem) bool { return t.isNamedBy(p, at) })
}

// isNamedByWarning reports whether a warning is enough to name the trouble.
func (t Trouble) isNamedByWarning(p client.StatusProblem) bool {
	isSubject := p.Name == t.Subject

	switch t.Kind {
	case ReplicasMissing: // a drained node holds no replicas, so their loss is only a warning
		return isSubject && p.Code == "too_few_nodes"
	case InstancesMissing: // the node is the problem until it is declared down, which may take a minute
		return isSubject && p.Code == "group_degraded" && p.Cause.Code == "node_unreachable"
	}
	return false
}

// isExplainedBy reports whether a diagnosis names the broken link, and the trouble is that or an error at one of its ends.
func (t Trouble) isExplainedBy(f *linkFault, r diagnosis.Result) bool {
	isRelated := t.Kind == LinkIsBroken || f.otherEnd(t.Subject) != ""
	return isRelated && slices.ContainsFunc(r.Problems, func(p client.StatusProblem) bool { return isAboutALink(p) && f.isNamedBy(p) })
}

func (t Trouble) isNamedBy(p client.StatusProblem, at string) bool {
	isSubject := p.Name == t.Subject

	switch t.Kind {
	case NodeMissing:
		return isSubject && (p.Code == "node_down" || p.Code == "node_unreachable")
	case DiskIsFull:
		return isSubject && p.Code == "disk_full"
	case DiskIsStalled:
		return isSubject && p.Code == "disk_stalled"
	case NoSpareVoter:
		return p.Code == "quorum_at_risk"
	case InstancesMissing:
		return isSubject && p.Kind == client.ProblemGroup
	case ReplicasMissing:
		return isSubject && p.Kind == client.ProblemKeyspace
	case WritesFail:
		return isSubject || (at == t.Subject && p.Code == "no_leader")
	case KeysFail:
		return isSubject || p.Name == keyspace || (at == t.Subject && p.Code == "no_leader")
	}
	return false
}

// probeTimeout is how long a probe waits for its write.
const probeTimeout = 2 * time.Second

// probe is the outcome of one client's writes at one node.
type probe struct {
	m               *machine
	process         *cluster.Cluster
	wrote, wroteKey bool
}

// probeNodes writes to the log, and to a key, at each machine whose process runs.
func (w *World) probeNodes(machines []*machine) []*probe {
	ctx, cancel := context.WithTimeout(fsm.WithActor(context.Background(), "probe"), probeTimeout)
	defer cancel()

	var probes []*probe
	var wg sync.WaitGroup
	for _, m := range machines {
		c, _ := m.process()
		keys, _ := m.keys()
		if c == nil || keys == nil {
			continue
		}

		p := &probe{m: m, process: c}
		probes = append(probes, p)
		wg.Go(func() {
			_, err := c.Propose(ctx, putLabel("probe-"+m.name, int(time.Since(w.began).Seconds())))
			p.wrote = err == nil
		})
		if w.opt.Keyspace {
			wg.Go(func() {
				_, err := keys.Put(ctx, keyspace, "probe-"+m.name, []byte("probe"), 0, nil)
				p.wroteKey = err == nil
			})
		}
	}

	wg.Wait()
	return probes
}

// clientTroubles returns the errors that the probes have met.
func (w *World) clientTroubles(probes []*probe) (list []Trouble) {
	for _, p := range probes {
		if !p.wrote {
			list = append(list, Trouble{WritesFail, p.m.name})
		}
		if w.opt.Keyspace && !p.wroteKey {
			list = append(list, Trouble{KeysFail, p.m.name})
		}
	}
	return list
}

// members lists the machines that have joined and were not removed.
func (w *World) members() []*machine {
	s := w.checker.state()
	return slices.DeleteFunc(w.remaining(), func(m *machine) bool {
		_, hasJoined := s.Nodes.Get(m.name)
		return !hasJoined
	})
}

func (w *World) outageTroubles(members []*machine) []Trouble {
	return slices.Concat(w.machineTroubles(members), w.groupTroubles())
}

// machineTroubles returns the faulty machines among the members, and the redundancy that they cost.
func (w *World) machineTroubles(members []*machine) (list []Trouble) {
	working, voting := 0, 0
	for _, m := range members {
		c, _ := m.process()
		isFull, isStalled := m.disk.faults()

		switch {
		case c == nil:
			list = append(list, Trouble{NodeMissing, m.name})
		case isFull:
			list = append(list, Trouble{DiskIsFull, m.name})
		case isStalled:
			list = append(list, Trouble{DiskIsStalled, m.name})
		case w.netFaults.isolates(m), w.netFaults.walls(m) && w.opt.Outage == WallLeader: // its clients' errors are the trouble
		case m.nonVoter:
			working++
		default:
			working++
			voting++
		}
	}

	if voting == 2 {
		list = append(list, Trouble{NoSpareVoter, ""})
	}
	for name, k := range w.checker.state().Keyspaces.All() {
		if working < k.Replicas {
			list = append(list, Trouble{ReplicasMissing, name})
		}
	}
	return list
}

// groupTroubles returns the groups with too few instances on the machines.
func (w *World) groupTroubles() (list []Trouble) {
	running := map[string]int{}
	for _, m := range w.allMachines() {
		for _, instance := range m.runningInstances() {
			running[instance.Group]++
		}
	}

	for _, g := range w.groups() {
		if running[g.Name] < g.MinSize {
			list = append(list, Trouble{InstancesMissing, g.Name})
		}
	}
	return list
}

// String describes the trouble.
func (t Trouble) String() string {
	if t.Subject == "" {
		return string(t.Kind)
	}
	return fmt.Sprintf("%s: %s", t.Subject, t.Kind)
}
