package fsmtest

import "github.com/pacelinehq/paceline/fsm"

// VolumeGroup puts a template and a group of one instance that mounts the volume "data".
func (c *Cluster) VolumeGroup(name string) {
	t := fsm.Template{Name: name, Driver: "process", Command: fsm.SampleCommand, Volumes: []fsm.VolumeMount{{Name: "data"}}, HealthCheck: &fsm.HealthCheck{Type: fsm.CheckTCP}}
	c.Must(fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: fsm.Group{Name: name, Template: name, MinSize: 1, MaxSize: 1, Desired: 1}})
}

// RunOnVolumes makes a healthy instance of a group, on volumes that its node reports as ready.
func (c *Cluster) RunOnVolumes(group, id, node string) {
	c.Must(fsm.LaunchInstances{Group: group, Term: Term, Launches: []fsm.Launch{{ID: id, Node: node}}})
	c.ReportVolumes(group, "")
	c.Report(id, fsm.Starting, "")
	c.Report(id, fsm.Running, fsm.Healthy)
}

// ReportVolumes says, as their node, what is wrong with the volumes of a group; "" for nothing.
func (c *Cluster) ReportVolumes(group, problem string) {
	vs, _ := c.State().VolumeSets.Get(group)
	report := fsm.ReportVolumes{Node: vs.Node, NodeIncarnation: 1}
	for _, v := range vs.Volumes {
		report.Reports = append(report.Reports, fsm.VolumeReport{Group: group, ID: v.ID, Generation: v.Generation, Problem: problem})
	}
	c.Must(report)
}

// StopVolumeUsers ends the instance on the volumes of a group.
func (c *Cluster) StopVolumeUsers(group string) {
	instances, _ := c.State().VolumeUsers(group)
	for _, i := range instances {
		c.Must(fsm.StopInstances{Instances: []string{i.ID}, Cause: "test"})
		c.Report(i.ID, fsm.Stopping, "")
		c.Report(i.ID, fsm.Stopped, "")
	}
}

// MoveAttempt returns the current attempt of a group's move.
func (c *Cluster) MoveAttempt(group string) fsm.MoveAttempt {
	vs, _ := c.State().VolumeSets.Get(group)
	return fsm.MoveAttempt{Group: group, Generation: vs.Move.Generation, Attempt: vs.Move.Attempt}
}

// FinishMove freezes a group's move, stops its instance, and switches the volumes to the target.
func (c *Cluster) FinishMove(group string) {
	attempt := c.MoveAttempt(group)
	c.Must(fsm.FreezeVolumes{MoveAttempt: attempt})
	c.StopVolumeUsers(group)
	c.Must(fsm.SwitchVolumes{MoveAttempt: attempt})
}
