package fsmtest

import "github.com/pacelinehq/paceline/fsm"

// MemberTemplate returns the template of a set's member: it has the volume "data" and all three checks.
func MemberTemplate(name string) fsm.Template {
	check := &fsm.HealthCheck{Type: fsm.CheckTCP}
	return fsm.Template{
		Name: name, Driver: "process", Command: fsm.SampleCommand, Volumes: []fsm.VolumeMount{{Name: "data"}},
		HealthCheck: check, TrafficCheck: check, CatchUpCheck: check,
	}
}

// MemberGroup returns a member of the set db in the project shop. Its name must begin with "shop-".
func MemberGroup(name string) fsm.Group {
	return fsm.Group{Name: name, Template: name, MinSize: 1, MaxSize: 1, Desired: 1, Project: "shop", Set: "db"}
}

// RunMemberOnVolumes puts a member whose instance, NAME-1, is healthy on a node and passes its catch-up check. traffic is the result
// of its traffic check.
func (c *Cluster) RunMemberOnVolumes(t fsm.Template, node string, traffic fsm.CheckResult) {
	c.Must(fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: MemberGroup(t.Name)})
	c.RunOnVolumes(t.Name, t.Name+"-1", node)
	c.ReportChecks(t.Name+"-1", traffic, fsm.CheckPassing)
	c.Must(fsm.AdvanceRollout{Group: t.Name, Revision: fsm.AnyRevision, Term: Term, State: fsm.RolloutSucceeded})
}

// ReportChecks reports, as its node, the results of an instance's traffic check and catch-up check.
func (c *Cluster) ReportChecks(id string, traffic, catchUp fsm.CheckResult) {
	i, _ := c.State().Instances.Get(id)
	c.Must(fsm.ReportInstances{Node: i.Node, NodeIncarnation: 1, Reports: []fsm.InstanceReport{{ID: id, Traffic: traffic, CatchUp: catchUp}}})
}
