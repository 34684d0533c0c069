package scaling

import "github.com/pacelinehq/paceline/fsm"

// isGapVersionsFault reports whether the new version is to blame for a time in which the group had no instance. It is
// if the last of its instances to end has failed. A stop by a user, a move, and the loss of a node or a volume say
// nothing about a version, and neither does the start that follows them.
func (v *view) isGapVersionsFault(r *fsm.Rollout) bool {
	t := v.fleet.template(r.To.Template, r.To.Version)
	if v.volumeWait() != "" || (t != nil && v.volumeObstacle(r.To, t) != "") {
		return false
	}

	var last *fsm.Instance
	for _, i := range v.all {
		hasEnded := i.Release() == r.To && !i.State.Active() && !i.Since.Before(r.JudgedFrom)
		if hasEnded && (last == nil || !i.Since.Before(last.Since)) {
			last = i
		}
	}
	return last != nil && hasFailed(last) && !last.NodeFault && last.State != fsm.Lost
}
