package node

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/durablekeys/silence"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/connlimit"
	"github.com/pacelinehq/paceline/internal/witness"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/scaling"
)

// diagnostics is what a node keeps for its diagnosis.
type diagnostics struct {
	reports     *remote.Reports
	ports       *remote.InstancePorts
	history     atomic.Pointer[diagnosis.History]
	machine     atomic.Pointer[measurement]
	instability instability
	// unreached has the result of the last [Node.findUnreached].
	unreached atomic.Pointer[map[string]bool]
	// users does not change: only instances that were adopted at the start can have another user.
	users map[string]diagnosis.UserChange
}

// userReporter is a driver that knows which of its instances have another user than new ones get.
type userReporter interface {
	OtherUsers() (current map[string]int, next int)
}

func (n *Node) newDiagnostics() error {
	n.diagnostics.history.Store(&diagnosis.History{})
	n.diagnostics.users = map[string]diagnosis.UserChange{}

	for _, d := range n.drivers {
		reporter, ok := d.(userReporter)
		if !ok {
			continue
		}

		current, next := reporter.OtherUsers()
		for id, uid := range current {
			n.diagnostics.users[id] = diagnosis.UserChange{Current: uid, Next: next}
		}
	}

	n.diagnostics.reports = remote.NewReports(n.cfg.Name, n.cluster, n.ownReport, n.wallClock)
	n.diagnostics.reports.Serve()
	n.diagnostics.ports = remote.NewInstancePorts(n.cfg.Name, n.cluster, peer.TCP{}.Dial)
	n.diagnostics.ports.Serve()
	return nil
}

func (n *Node) startDiagnostics(ctx context.Context) {
	n.wg.Go(func() { n.diagnostics.reports.Run(ctx) })
	n.wg.Go(func() { n.recordDiagnosisHistory(ctx) })
	if n.env.Storage == nil { // or it does not run on this machine
		n.wg.Go(func() { n.measureMachine(ctx) })
	}
	if n.proxy != nil {
		n.wg.Go(func() { n.diagnostics.ports.Run(ctx, n.proxy) })
	}
}

// recordDiagnosisHistory runs on every node, so that the first request for a status already knows how
// long a fault has lasted.
func (n *Node) recordDiagnosisHistory(ctx context.Context) {
	for async.Sleep(ctx, diagnosis.Step) {
		unreached := n.findUnreached(ctx)
		n.diagnostics.unreached.Store(&unreached)

		in := n.diagnosisInput()
		in.Unreached = n.unreached()
		in.Conditions = n.conditions()
		in.TransferredTerms = n.cluster.TransferredTerms()
		n.noteProtocols(in)

		next := n.diagnostics.history.Load().Observe(in)
		n.diagnostics.history.Store(&next)
	}
}

func (n *Node) ownReport() diagnosis.Report {
	failingAlarms, lateAlarms, messages := n.troubledWork()
	return diagnosis.Report{
		Samples: n.remote.traffic.Samples(), Conditions: n.conditions(), Users: n.diagnostics.users,
		Machine: n.machine(), Clock: n.wallClock(), Links: n.brokenLinks(), Shedding: n.shedding(),
		KeysFailingFor: n.keysFailingFor(), CrowdedPorts: n.crowdedPorts(), FullPools: n.fullPools(), RefusingLogins: n.refusingLogins(),
		FailingAlarms: failingAlarms, LateAlarms: lateAlarms, Messages: messages, Erasure: n.erasureBacklog(),
		Instability: n.reportInstability(), Losses: n.reportLosses(), LostKeys: n.setAside.Losses(), Clients: n.instanceClients(), Owners: n.seenOwners(),
		SlowReplicas: n.slowReplicas(), LongQueues: n.longQueues(), PausedKeys: n.pausedKeys(),
		Tasks: n.troubledTasks(), Closings: n.troubledClosings(), BadValues: n.badValues(), StoreAdvice: n.storeAdvice(),
	}
}

func (n *Node) instanceClients() map[string]witness.Seen {
	if n.proxy == nil {
		return map[string]witness.Seen{}
	}
	return n.proxy.Clients()
}

// seenOwners returns what this node knows of the owners of durable keys. It is never nil.
func (n *Node) seenOwners() map[string]silence.Seen {
	if n.proxy == nil {
		return map[string]silence.Seen{}
	}

	s, owners := n.cluster.State(), n.proxy.Owners()
	if n.keys != nil {
		n.keys.calls.AddTo(owners, func(id string) bool {
			i, exists := s.Instances.Get(id)
			return !exists || i.State.Terminal()
		})
	}
	return owners
}

func (n *Node) keysFailingFor() fsm.Duration {
	if n.store == nil {
		return 0
	}
	return fsm.Duration(n.store.FailingFor())
}

func (n *Node) storeAdvice() string {
	if n.store == nil {
		return ""
	}
	return n.store.RepairAdvice()
}

func (n *Node) slowReplicas() map[string]time.Duration {
	if n.store == nil {
		return nil
	}
	return n.store.SlowReplicas()
}

func (n *Node) shedding() *diagnosis.Shedding {
	if n.proxy == nil {
		return nil
	}
	o, isShedding := n.proxy.Overload()
	if !isShedding {
		return nil
	}
	return &diagnosis.Shedding{Since: n.cluster.Now().Add(-o.Age), IsRefusing: o.IsRefusing, IsMemory: o.IsMemory, Group: o.Group, IsOneClient: o.Client.IsValid()}
}

func (n *Node) refusingLogins() []string {
	if n.proxy == nil {
		return nil
	}
	return n.proxy.GroupsRefusingLogins()
}

func (n *Node) crowdedPorts() (list []diagnosis.CrowdedPort) {
	add := func(name string, u connlimit.Usage) {
		if !u.CrowdedSince.IsZero() {
			since := n.cluster.Now().Add(-time.Since(u.CrowdedSince))
			list = append(list, diagnosis.CrowdedPort{Name: name, Limit: u.Max, Since: since, IsFull: u.IsFull})
		}
	}

	if n.api != nil {
		add("API", n.api.Connections())
	}
	for _, r := range n.redis {
		add(r.name, r.Connections())
	}
	return list
}

func (n *Node) fullPools() (list []diagnosis.FullPool) {
	if n.api == nil {
		return nil
	}

	for _, u := range n.api.Waits() {
		if !u.FullSince.IsZero() {
			list = append(list, diagnosis.FullPool{Name: u.Name, Limit: u.Limit, Since: n.cluster.Now().Add(-time.Since(u.FullSince))})
		}
	}
	return list
}

func (n *Node) brokenLinks() (list []diagnosis.BrokenLink) {
	for _, l := range n.cluster.BrokenLinks() {
		fault := diagnosis.PeerPortBlocked
		if l.OnlyLarge {
			fault = diagnosis.LargePacketsLost
		}

		since := n.cluster.Now().Add(-time.Since(l.Since))
		list = append(list, diagnosis.BrokenLink{To: l.Node, Addr: l.Addr, Fault: fault, Since: since, Via: l.Via})
	}
	return append(list, n.diagnostics.ports.Blocked()...)
}

func (n *Node) gossipedLinks() map[string][]diagnosis.BrokenLink {
	byNode := map[string][]diagnosis.BrokenLink{}
	for from, links := range n.cluster.GossipedLinks() {
		for _, l := range links {
			byNode[from] = append(byNode[from], diagnosis.BrokenLink{To: l.Node, Addr: l.Addr, Fault: diagnosis.LargePacketsLost})
		}
	}
	return byNode
}

// evidence gathers what the diagnosis needs besides the state. It waits briefly for the other nodes.
func (n *Node) evidence(ctx context.Context) diagnosis.Evidence {
	logless, newestLog := n.cluster.LoglessVoters(ctx)
	keyspaceBytes, keyMemory := n.keyMemory()
	return diagnosis.Evidence{
		Conditions: n.conditions(),
		Reports:    n.diagnostics.reports.Recent(ctx),
		History:    *n.diagnostics.history.Load(),
		Explain:    n.explainGroup,
		Unreached:  n.unreached(),

		TransferredTerms: n.cluster.TransferredTerms(),
		KeyspaceBytes:    keyspaceBytes,
		KeyMemory:        keyMemory,
		KeyDisks:         n.keyDisks(),
		LoglessVoters:    logless,
		NewestLog:        newestLog,
		AwaitedVoters:    n.cluster.AwaitedVoters(ctx),
		GossipedLinks:    n.gossipedLinks(),
	}
}

func (n *Node) diagnosisInput() diagnosis.Input {
	return diagnosis.Input{Node: n.cfg.Name, State: n.cluster.State(), Now: n.cluster.Now(), Age: n.cluster.Stale(), Cluster: n.status()}
}

// diagnose returns the cluster's problems and warnings as this node sees them.
func (n *Node) diagnose(ctx context.Context) diagnosis.Result {
	evidence := n.evidence(ctx) // first, because it may wait

	in := n.diagnosisInput()
	in.Evidence, in.IsForAdmin = evidence, true
	return diagnosis.Diagnose(in)
}

// versionProblems has the codes of the problems that a group's version can cause. A lack of healthy instances is left
// out: nodes cause it too, and a version that does ends in a loop.
var versionProblems = map[string]scaling.ProblemKind{
	"requests_failing":   scaling.ProblemErrors,
	"requests_waiting":   scaling.ProblemQueue,
	"instance_failing":   scaling.ProblemInstance,
	"group_not_serving":  scaling.ProblemNotServing,
	"crash_loop":         scaling.ProblemLoop,
	"out_of_memory_loop": scaling.ProblemLoop,
}

// problemsOfVersions returns, by group, the findings that a watch must not pass over, or that the planner repairs.
func (n *Node) problemsOfVersions(ctx context.Context) map[string][]scaling.Problem {
	problems := map[string][]scaling.Problem{}
	result := n.diagnose(ctx)
	for _, p := range slices.Concat(result.Problems, result.Warnings) {
		if kind, has := versionProblems[p.Code]; has {
			problem := scaling.Problem{Kind: kind, Message: p.Message, Since: p.Since}
			if kind == scaling.ProblemInstance {
				problem.Instance = result.FailingInstances[p.Name]
			}
			problems[p.Name] = append(problems[p.Name], problem)
		}

		if id := result.HungOwners[p.Name]; p.Code == "owner_not_responding" && id != "" {
			hung := scaling.Problem{Kind: scaling.ProblemInstance, Message: p.Message, Since: p.Since, Instance: id, IsHung: true}
			problems[p.Name] = append(problems[p.Name], hung)
		}
	}
	return problems
}

// Diagnose returns what `paceline status` would report at this node; for tests and the simulation.
func (n *Node) Diagnose(ctx context.Context) diagnosis.Result { return n.diagnose(ctx) }
