package fsmtest

import (
	"cmp"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
)

// Address is where an instance listens that was given no other address.
const Address = "127.0.0.1:20001"

// Node registers a node that can run what tests need; its API and its
// resources are made up where they are missing.
func (c *Cluster) Node(n fsm.Node) {
	n.Incarnation, n.Drivers, n.API = 1, []string{"process"}, cmp.Or(n.API, "127.0.0.1:7700")
	n.Resources = cmp.Or(n.Resources, fsm.Resources{CPU: 64, MemoryMiB: 1 << 20})
	c.Must(fsm.RegisterNode{Node: n})
}

// Template puts the template "web".
func (c *Cluster) Template() {
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: fsm.SampleCommand}})
}

// Group puts a group of the template "web", or changes its service; nil is a
// group without.
func (c *Cluster) Group(name string, s *fsm.Service) {
	c.Template()
	c.Must(fsm.PutGroup{Group: fsm.Group{Name: name, Template: "web", MaxSize: 1000, Service: s}})
}

// GroupWithTurns puts a group with durable keys, and a template of the same name that has turns.
func (c *Cluster) GroupWithTurns(name string) {
	service := &fsm.Service{Hosts: []string{name + ".test"}, RouteByShard: &fsm.ShardRoute{Key: "path:2", Durable: true}}
	c.Must(
		fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: fsm.SampleCommand, Turns: true}},
		fsm.PutGroup{Group: fsm.Group{Name: name, Template: name, MaxSize: 1000, Service: service}},
	)
}

// Run makes an instance of a group that runs on a node at an address.
func (c *Cluster) Run(group, id, node, addr string, h fsm.Health) {
	c.run(fsm.LaunchInstances{Group: group}, id, node, addr, h)
}

// BeginRollout gives a group a new version, with a canary step and a blue/green switch to pass.
func (c *Cluster) BeginRollout(group string) {
	if c.State().Level() < fsm.OldestLevel {
		c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	}
	old, _ := c.State().Groups.Get(group)
	g := *old
	g.Version, g.Update = g.Version+1, fsm.Update{Canary: []int{5}, BlueGreen: true}
	g.Service = cmp.Or(g.Service, &fsm.Service{})
	t := fsm.Template{Name: g.Template, Driver: "process", Command: fsm.SampleCommand, Args: []string{strconv.Itoa(g.Version)}}
	c.Must(fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: g})
}

// RunIn makes a healthy instance in a pool of a group's rollout.
func (c *Cluster) RunIn(pool fsm.Pool, group, id, node, addr string) {
	r, launch := c.State().ActiveRollout(group), fsm.LaunchInstances{Group: group}
	if pool != fsm.PoolCanary {
		launch.Release = r.From
	}
	if pool == fsm.PoolBaseline {
		launch.BaselineOf = r.ID
	}
	c.run(launch, id, node, addr, fsm.Healthy)
}

// SetShare gives the new version of a group's rollout a percentage of the traffic.
func (c *Cluster) SetShare(group string, share int) {
	r := c.State().ActiveRollout(group)
	advance := fsm.AdvanceRollout{Group: group, Revision: r.Revision, Term: Term, RolloutProgress: r.RolloutProgress}
	advance.Share = share
	c.Must(advance)
}

func (c *Cluster) run(launch fsm.LaunchInstances, id, node, addr string, h fsm.Health) {
	launch.Term, launch.Launches = Term, []fsm.Launch{{ID: id, Node: node}}
	c.Must(
		launch,
		fsm.ReportInstances{Node: node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{
			{ID: id, State: fsm.Starting, Address: addr, PID: 4242, Incarnation: 1},
			{ID: id, State: fsm.Running, Health: h},
		}},
	)
}

// Report says, as its node, what became of an instance. What is "" stays.
func (c *Cluster) Report(id string, state fsm.InstanceState, h fsm.Health) {
	i, err := c.State().Instances.Lookup(id)
	if err != nil {
		panic(err)
	}
	c.Must(fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{
		{ID: id, State: state, Health: h, Address: cmp.Or(i.Address, Address), PID: 4242, Incarnation: 1},
	}})
}

// Drain lets an instance finish what it has; h is what its checks say then.
func (c *Cluster) Drain(id string, h fsm.Health) {
	c.Must(fsm.StopInstances{Instances: []string{id}, Cause: "test"})
	c.Report(id, "", h)
}
