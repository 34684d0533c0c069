package volumes

import (
	"fmt"

	"github.com/pacelinehq/paceline/fsm"
)

// Sync returns once all that was written to a group's volumes would survive a power cut. loadID is their
// [fsm.VolumeSet.LoadID]. incarnation is that of this node before the writes: after a reboot they may be lost already.
func (m *Manager) Sync(group, loadID string, incarnation uint64) error {
	if err := RefuseBelowLevel(m.cfg.Node, m.cfg.Cluster.State()); err != nil {
		return err
	}
	if incarnation != m.cfg.Incarnation {
		return fsm.Errorf(fsm.Conflict, "node", m.cfg.Node, "has restarted, and may have lost a part of what was loaded")
	}

	vs := m.cfg.Cluster.State().AttachedVolumes(group)
	if vs == nil || vs.LoadID() != loadID || vs.Node != m.cfg.Node {
		return fsm.Errorf(fsm.Conflict, "node", m.cfg.Node, "no longer has the volumes that were loaded")
	}

	for _, v := range vs.Attached() {
		if err := m.store.sync(IdentityOf(group, v)); err != nil {
			return fmt.Errorf("cannot sync volume %s: %w", vs.Title(v.Name), err)
		}
	}
	return nil
}
