package fsm

import "slices"

// CancelLaunches takes instances and runs away from a node that has not begun to launch them, so that they
// are placed again. A node claims each one through the log before it starts a process. So one that is still
// planned has certainly not started and never will, and any other is left alone.
type CancelLaunches struct {
	// Instances are the IDs of instances, and those that runs have on their nodes.
	Instances []string `json:"instances"`
	Cause     string   `json:"cause,omitempty"`
	Term      uint64   `json:"term"`
}

// Name implements [Command].
func (CancelLaunches) Name() string { return "CancelLaunches" }

// Apply implements [Command]; its value is the number of launches that were canceled.
func (c CancelLaunches) Apply(tx *Tx) (any, error) {
	if err := tx.fence("instances", "", c.Term); err != nil {
		return nil, err
	}

	cause := boundedLine(c.Cause)
	canceled := 0
	for _, id := range c.Instances {
		i, isInstance := tx.Instances.Get(id)
		if !isInstance {
			if tx.cancelRunLaunch(id, cause) {
				canceled++
			}
			continue
		}
		if i.State != Planned || tx.IsMachine(i) {
			continue
		}

		// NodeFault makes the next placement prefer other nodes.
		if _, err := tx.step(i, Lost, cause, func(i *Instance) { i.NodeFault = true }); err != nil {
			return nil, err
		}
		tx.record(i.Group, Activity{Type: ActivityLost, Count: 1, Instances: []string{id}, Cause: cause})
		canceled++
	}
	return canceled, nil
}

// cancelRunLaunch makes an unclaimed run pending again, and reports whether there was one.
func (tx *Tx) cancelRunLaunch(instance, cause string) bool {
	r := tx.RunByInstance(instance)
	if r == nil || r.State != RunPlanned {
		return false
	}

	next := *r
	if !slices.Contains(r.FaultyNodes, r.Node) && len(r.FaultyNodes) < maxRunFaults {
		next.FaultyNodes = append([]string{r.Node}, r.FaultyNodes...)
	}
	tx.moveRun(&next, RunPending, cause)
	return true
}
