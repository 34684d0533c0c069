package fsmtest

import "github.com/pacelinehq/paceline/fsm"

// RunListening starts a healthy container that listens on some ports. It adds the group if that is new.
func (c *Cluster) RunListening(g fsm.Group, id, node string, ports ...int) {
	if _, exists := c.State().Groups.Get(g.Name); !exists {
		c.AddContainers(g)
	}

	c.Run(g.Name, id, node, Address, fsm.Healthy)
	c.ReportListening(id, &fsm.Listening{Ports: ports})
}

// AddContainers adds a group of containers that declare port 80, and have links to some groups.
func (c *Cluster) AddContainers(g fsm.Group, linked ...string) {
	t := fsm.Template{Name: g.Name, Driver: fsm.DriverDocker, Image: "app", Networking: &fsm.Networking{ContainerPort: 80}}
	for _, group := range linked {
		t.Links = append(t.Links, fsm.Link{Group: group})
	}

	g.Template, g.MaxSize = g.Name, max(g.MaxSize, 1)
	c.Must(fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: g})
}

// ReportListening reports the ports on which an instance listens, as its node.
func (c *Cluster) ReportListening(id string, l *fsm.Listening) {
	i, err := c.State().Instances.Lookup(id)
	if err != nil {
		panic(err)
	}
	c.Must(fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, Listening: l}}})
}
