package diagnosis

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
)

// diskLimitNearPercent is the share of a disk's limit from which status warns.
const diskLimitNearPercent = 80

// KeyDisk is a node's disk space for keys and values.
type KeyDisk struct {
	// Bytes counts against Limit, which is 0 for none. ByKeyspace has its parts.
	Bytes, Limit int64
	ByKeyspace   map[string]int64
	// HasLargeValues says that a keyspace on the node has values to which the limit applies.
	HasLargeValues bool
}

// percent returns how much of the limit is used; 0 while it applies to no value.
func (k KeyDisk) percent() int64 {
	if k.Limit == 0 || !k.HasLargeValues {
		return 0
	}
	return k.Bytes * 100 / k.Limit
}

func diskLimitReached(d *diagnosis) {
	for _, n := range d.nodes {
		if d.KeyDisks[n.name].percent() >= 100 {
			d.reportDiskLimit(n, "keys have reached the limit of its disk, so their shards refuse large values unless enough other replicas have space")
		}
	}
}

func diskLimitNear(d *diagnosis) {
	for _, n := range d.nodes {
		if percent := d.KeyDisks[n.name].percent(); percent >= diskLimitNearPercent && percent < 100 {
			d.reportDiskLimit(n, "keys are close to the limit of its disk")
		}
	}
}

// reportDiskLimit leaves a node to the finding of a disk that is full for all keyspaces.
func (d *diagnosis) reportDiskLimit(n *node, message string) {
	if _, isFull := n.condition(fsm.ConditionStoreFull, fsm.ConditionDiskFull); isFull || n.isDown() {
		d.markUnknown(n.name)
		return
	}

	disk := d.KeyDisks[n.name]
	if usage, isCrowded := d.otherFilesOn(n); isCrowded {
		hint := "free space on the disk of node " + n.name + ", or enlarge it; see docs/troubleshooting.md#free-disk-space"
		d.report(n.name, time.Time{}, hint, "node %s: other files have taken much of the space, and %s: keys take %d MiB%s", n.name, message, disk.Bytes>>20, usage)
		return
	}

	hint := "delete keys, add nodes, or enlarge the disk of node " + n.name + " to four times its data"
	largest := ""
	if k := d.largestKeyspace(disk.ByKeyspace); k != nil {
		largest = "; keyspace " + k.Name + " takes the most"
		hint += durablekeys.MemoryHint(k.Keyspace)
	}
	d.report(n.name, time.Time{}, hint, "node %s: %s: %d of %d MiB are used%s", n.name, message, disk.Bytes>>20, disk.Limit>>20, largest)
}

// otherFilesOn reports whether other files have lowered the limit of a node's disk, which is a share of the space that they
// leave. usage ends a sentence; it is "" unless the node's last measurement shows those files.
func (d *diagnosis) otherFilesOn(n *node) (usage string, isCrowded bool) {
	disk, machine := d.KeyDisks[n.name], d.Reports[n.name].Machine
	explained := 4*disk.Bytes + 64<<20 // by the keys, their old versions and the logs
	if machine != nil && machine.Usage.DiskBytes > explained {
		return fmt.Sprintf(", and %d of %d MiB are used", machine.Usage.DiskBytes>>20, machine.Usage.DiskTotalBytes>>20), true
	}
	return "", disk.Limit < 1<<20
}

// keysOnDisk returns the bytes of a node's keys and the size of its disk, if both have been measured.
func (d *diagnosis) keysOnDisk(n *node) (keys, disk int64, isKnown bool) {
	usage, hasUsage := d.KeyDisks[n.name]
	if machine := d.Reports[n.name].Machine; machine != nil {
		disk = machine.Usage.DiskTotalBytes
	}
	return usage.Bytes, disk, hasUsage && disk > 0
}
