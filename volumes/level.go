package volumes

import "github.com/pacelinehq/paceline/fsm"

// RefuseBelowLevel returns the error for another node's request while this node's state is below [fsm.OldestLevel],
// and nil from then on. Until then nothing drives the node's [Manager].
func RefuseBelowLevel(node string, s *fsm.State) error {
	if s.Level() >= fsm.OldestLevel {
		return nil
	}
	return fsm.Errorf(fsm.Unavailable, "node", node, "does not serve its volumes below feature level %d", fsm.OldestLevel).WithHint("see `paceline status`")
}
