package fsmtest

import "github.com/pacelinehq/paceline/fsm"

// RunMember adds the group shop-ID to the set db of project shop, with a healthy instance that has that ID and serves
// port 5432 at an address. If the node has a zone, the group is bound to that zone. trafficCheck may be nil.
func (c *Cluster) RunMember(id, node, addr string, trafficCheck *fsm.HealthCheck) {
	name := "shop-" + id
	t := fsm.Template{
		Name: name, Driver: "process", Command: fsm.SampleCommand, Networking: &fsm.Networking{Port: 5432},
		HealthCheck: &fsm.HealthCheck{Type: fsm.CheckTCP}, TrafficCheck: trafficCheck,
	}
	g := fsm.Group{Name: name, Template: name, Project: "shop", Set: "db", MinSize: 1, MaxSize: 1, Desired: 1}
	if n, exists := c.State().Nodes.Get(node); exists && n.Zone != "" {
		g.Zones = []string{n.Zone}
	}

	c.Must(fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: g})
	c.Run(name, id, node, addr, fsm.Healthy)
}

// ReportTraffic reports the result of an instance's traffic check, as its node.
func (c *Cluster) ReportTraffic(id string, result fsm.CheckResult) {
	i, err := c.State().Instances.Lookup(id)
	if err != nil {
		panic(err)
	}
	c.Must(fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, State: fsm.Running, Traffic: result}}})
}
