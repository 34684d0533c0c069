package diagnosis_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestDiskLimit(t *testing.T) {
	c := newCluster(t)
	c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2", "n3")
	hold := func(mebibytes int64, hasLargeValues bool) {
		disk := diagnosis.KeyDisk{Bytes: mebibytes << 20, Limit: 100 << 20, ByKeyspace: map[string]int64{"carts": mebibytes << 20}, HasLargeValues: hasLargeValues}
		c.in.KeyDisks = map[string]diagnosis.KeyDisk{"n2": disk}
	}

	hold(110, false)
	c.expect()

	hold(50, true)
	c.expect()

	hold(79, true)
	contains(t, c.expect("restore_would_not_fit n2")[0].Message, "on its disk")

	hold(80, true)
	contains(t, c.expect("disk_limit_near n2", "restore_would_not_fit n2")[0].Message, "80 of 100 MiB are used; keyspace carts takes the most")

	hold(100, true)
	c.expect("disk_limit_reached n2", "restore_would_not_fit n2")

	c.setConditions("n2", fsm.ConditionStoreFull)
	if p := c.findingWith("disk_limit_reached"); p.Code != "" {
		t.Errorf("a full store is also reported as %+v", p)
	}
}

func TestDiskLimitBlamesWhatFillsTheDisk(t *testing.T) {
	const mib = 1 << 20
	for name, tt := range map[string]struct {
		keys, limit, used int64
		ending, hint      string
	}{
		"other files, unmeasured":      {3 * mib, 1, 0, "keys take 3 MiB", "free space"},
		"other files, measured before": {3 * mib, 1, 20 * mib, "keys take 3 MiB", "free space"},
		"other files":                  {3 * mib, 2 * mib, 380 * mib, "keys take 3 MiB, and 380 of 400 MiB are used", "free space"},
		"keys":                         {140 * mib, 140 * mib, 380 * mib, "keyspace carts takes the most", "delete keys"},
	} {
		c := newCluster(t)
		c.addKeyspace(fsm.Keyspace{Replicas: 3}, "n1", "n2", "n3")
		c.in.KeyDisks = map[string]diagnosis.KeyDisk{"n2": {Bytes: tt.keys, Limit: tt.limit, ByKeyspace: map[string]int64{"carts": tt.keys}, HasLargeValues: true}}
		if tt.used > 0 {
			report := c.in.Reports["n2"]
			report.Machine = &diagnosis.Machine{Usage: client.MachineUsage{DiskBytes: tt.used, DiskTotalBytes: 400 * mib}}
			c.in.Reports["n2"] = report
		}

		p := c.findingWith("disk_limit_reached")
		blamesOthers := strings.Contains(p.Message, "other files")
		if blamesOthers != (name != "keys") || !strings.HasSuffix(p.Message, tt.ending) || !strings.HasPrefix(p.Hint, tt.hint) {
			t.Errorf("%s: %q, with the hint %q", name, p.Message, p.Hint)
		}
	}
}

func TestFullStoreAdvisesDeletingOnlyIfKeysFillTheDisk(t *testing.T) {
	const mib = 1 << 20
	for keys, hint := range map[int64]string{3 * mib: "free disk space", 140 * mib: "delete keys"} {
		c := newCluster(t)
		c.in.KeyDisks = map[string]diagnosis.KeyDisk{"n2": {Bytes: keys, Limit: 150 * mib}}
		report := c.in.Reports["n2"]
		report.Machine = &diagnosis.Machine{Usage: client.MachineUsage{DiskTotalBytes: 400 * mib}} // the condition outlasts the files
		c.in.Reports["n2"] = report

		c.setConditions("n2", fsm.ConditionStoreFull)
		c.expectHint("store_full", hint)
	}
}

func TestFullStoreStatesOnlyWhatWasMeasured(t *testing.T) {
	for name, tt := range map[string]struct {
		keys map[string]diagnosis.KeyDisk
		disk int64
	}{
		"the size of the disk is unknown": {keys: map[string]diagnosis.KeyDisk{"n2": {Bytes: 3 << 20}}},
		"the size of the keys is unknown": {disk: 400 << 20},
	} {
		c := newCluster(t)
		c.in.KeyDisks = tt.keys
		report := c.in.Reports["n2"]
		report.Machine = &diagnosis.Machine{Usage: client.MachineUsage{DiskTotalBytes: tt.disk}}
		c.in.Reports["n2"] = report

		c.setConditions("n2", fsm.ConditionStoreFull)
		if p := c.findingWith("store_full"); strings.Contains(p.Message, "keys take") || !strings.HasPrefix(p.Hint, "free disk space") {
			t.Errorf("%s: %q, with the hint %q", name, p.Message, p.Hint)
		}
	}
}
