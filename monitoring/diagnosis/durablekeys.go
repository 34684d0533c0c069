package diagnosis

import "github.com/pacelinehq/paceline/fsm"

const durableKeysDown = "durable_keys_down"

// storageFaults are the problems of a keyspace that stop the owners of its durable keys.
var storageFaults = []string{"last_copy_damaged", "shards_unavailable", "writes_refused"}

// ownersCannotUseStorage reports a group whose durable keys are in shards that accept no writes. That stops reads too: a
// shard's leader serves an owner only after it has committed a write of its own.
func ownersCannotUseStorage(d *diagnosis) {
	for _, k := range d.keyspaces {
		g, exists := d.State.Groups.Get(k.Durable)
		down := k.damaged + k.unserved + k.unwritable
		if !exists || g.Deleting || !g.Service.IsDurable() || down == 0 {
			continue
		}

		fault := d.storageFault(g.Name)
		if fault == (identity{}) { // it has not lasted yet
			d.markUnknown(g.Name)
			continue
		}

		hint := "repair keyspace " + k.Name + "; " + k.statusHint()
		if down == k.unwritable {
			hint = "repair, undrain or add nodes; meanwhile you can read the keys: paceline durable list " + g.Name
		}
		d.report(g.Name, d.found[fault].since, hint,
			"the service of group %s is down for the durable keys in %d of %d shards: their owners cannot write them, and may be unable to read them",
			g.Name, down, k.Shards)
	}
}

// storageFault returns the finding that explains why a group's durable keys are down, or zero.
func (d *diagnosis) storageFault(group string) identity {
	return d.firstFound(fsm.DurableDataName(group), storageFaults...)
}
