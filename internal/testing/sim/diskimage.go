package sim

import (
	"maps"

	"github.com/hashicorp/raft"
)

// DiskImage is all that a disk had made durable at one moment, like the snapshot of a virtual machine's disk.
type DiskImage struct {
	entries  []*raft.Log
	stable   stableValues
	meta     *raft.SnapshotMeta
	state    []byte
	identity []byte
	records  records
}

// stableValues repeats the content of a disk's stable store, which cannot list its keys.
type stableValues struct {
	texts   map[string][]byte
	numbers map[string]uint64
}

func newStableValues() stableValues {
	return stableValues{texts: map[string][]byte{}, numbers: map[string]uint64{}}
}

func (s stableValues) clone() stableValues {
	return stableValues{texts: maps.Clone(s.texts), numbers: maps.Clone(s.numbers)}
}

// Image returns what is durable now. The node may be running.
func (d *Disk) Image() DiskImage {
	d.mu.Lock()
	defer d.mu.Unlock()

	image := DiskImage{stable: d.stable.clone(), identity: d.identity, records: d.records.clone()}

	first, _ := d.logs.FirstIndex() // a store in memory has no errors
	last, _ := d.logs.LastIndex()
	for index := first; index <= last; index++ {
		if entry := new(raft.Log); d.logs.GetLog(index, entry) == nil {
			image.entries = append(image.entries, entry)
		}
	}

	d.snapshots.mu.Lock()
	defer d.snapshots.mu.Unlock()
	image.meta, image.state = d.snapshots.meta, d.snapshots.data
	return image
}

// Revert puts an image in the place of the Raft log, the vote, the snapshot, the identity and the store. The node must be down.
func (d *Disk) Revert(image DiskImage) {
	d.RevertStore(image)

	d.mu.Lock()
	defer d.mu.Unlock()

	d.identity, d.stable = image.identity, image.stable.clone()
	d.snapshots = &snapshots{meta: image.meta, data: image.state}
	d.logs = raft.NewInmemStore()
	_ = d.logs.StoreLogs(image.entries) // a store in memory has no errors
	for key, text := range d.stable.texts {
		_ = d.logs.Set([]byte(key), text)
	}
	for key, number := range d.stable.numbers {
		_ = d.logs.SetUint64([]byte(key), number)
	}
}

// RevertStore is [Disk.Revert] for the store alone.
func (d *Disk) RevertStore(image DiskImage) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.records = image.records.clone()
}
