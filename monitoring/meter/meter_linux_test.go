package meter_test

import (
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/monitoring/meter"
)

const mib = 1 << 20

type files map[string]string

func (f files) write(t *testing.T, root string) {
	t.Helper()
	for name, content := range f {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// Within 10 s, one core of this machine is busy, and the other one waits for the disk half of the time and is stolen otherwise.
var (
	machineBefore = files{
		"proc/stat":    "cpu 0 0 0 0 0 0 0 0 0 0\ncpu0 100 0 0 900 0 0 0 0 0 0\ncpu1 0 0 0 1000 0 0 0 0 0 0",
		"proc/meminfo": "MemTotal: 4096000 kB\nMemFree: 1000 kB\nMemAvailable: 3072000 kB",
	}
	machineAfter = files{"proc/stat": "cpu 0 0 0 0 0 0 0 0 0 0\ncpu0 700 0 400 900 0 0 0 0 0 0\ncpu1 0 0 0 1000 500 0 0 500 0 0"}
)

func TestRead(t *testing.T) {
	const v2, v1 = "sys/fs/cgroup/", "sys/fs/cgroup/memory/"
	for name, c := range map[string]struct {
		before, after        files
		cpu, cores           float64
		memoryMiB, memoryMax int64
	}{
		"no cgroups": {cpu: 1.5, cores: 2, memoryMiB: 1000, memoryMax: 4000},
		"no limits": {
			before: files{"proc/self/cgroup": "0::/node", v2 + "node/cpu.max": "max 100000", v2 + "node/memory.max": "max", v2 + "node/memory.current": "1"},
			cpu:    1.5, cores: 2, memoryMiB: 1000, memoryMax: 4000,
		},
		"limits above the machine's": {
			before: files{"proc/self/cgroup": "0::/", v2 + "cpu.max": "800000 100000", v2 + "cpu.stat": "usage_usec 1", v2 + "memory.max": "99999999999"},
			cpu:    1.5, cores: 2, memoryMiB: 1000, memoryMax: 4000,
		},
		"version 2, limited above the node": {
			before: files{
				"proc/self/cgroup": "0::/unit/node", v2 + "unit/cpu.max": "50000 100000", v2 + "unit/cpu.stat": "usage_usec 1000000",
				v2 + "unit/memory.max": "536870912", v2 + "unit/node/memory.max": "1073741824",
				v2 + "unit/memory.current": "314572800", v2 + "unit/memory.stat": "inactive_file 52428800\nactive_file 52428800",
			},
			after: files{v2 + "unit/cpu.stat": "usage_usec 5000000"},
			cpu:   0.4, cores: 0.5, memoryMiB: 200, memoryMax: 512,
		},
		"a machine that is fuller than the cgroup": {
			before: files{
				"proc/self/cgroup": "0::/", v2 + "cpu.max": "100000 100000", v2 + "cpu.stat": "usage_usec 1",
				v2 + "memory.max": "1073741824", v2 + "memory.current": "1048576",
			},
			after: files{v2 + "cpu.stat": "usage_usec 1000000"},
			cpu:   1.5, cores: 2, memoryMiB: 1000, memoryMax: 4000,
		},
		"bound to some cores": {
			before: files{"proc/self/status": "Name:\tpaceline\nCpus_allowed_list:\t1,4-7\nMems_allowed_list:\t0"},
			cpu:    0.5, cores: 1, memoryMiB: 1000, memoryMax: 4000,
		},
		"version 1, in a container": {
			before: files{
				"proc/self/cgroup":          "3:cpu,cpuacct:/docker/abc\n2:memory:/docker/abc\n0::/",
				v2 + "cpu/cpu.cfs_quota_us": "100000", v2 + "cpu/cpu.cfs_period_us": "100000", v2 + "cpuacct/cpuacct.usage": "1000000000",
				v1 + "memory.limit_in_bytes": "268435456", v1 + "memory.usage_in_bytes": "209715200",
				v1 + "memory.stat": "inactive_file 1\ntotal_inactive_file 104857600",
			},
			after: files{v2 + "cpuacct/cpuacct.usage": "9000000000"},
			cpu:   0.8, cores: 1, memoryMiB: 100, memoryMax: 256,
		},
	} {
		root := t.TempDir()
		machineBefore.write(t, root)
		c.before.write(t, root)
		m := meter.New(root)
		machineAfter.write(t, root)
		c.after.write(t, root)

		u, err := m.Read("")
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if math.Abs(u.CPU-c.cpu) > 0.001 || u.CPUTotal != c.cores || u.MemoryBytes != c.memoryMiB*mib || u.MemoryTotalBytes != c.memoryMax*mib {
			t.Errorf("%s: got %+v", name, u)
		}
	}
}

func TestDescriptorsAndDockerDisk(t *testing.T) {
	for dir, isVisible := range map[string]bool{t.TempDir(): true, filepath.Join(t.TempDir(), "elsewhere"): false} {
		root := t.TempDir()
		machineBefore.write(t, root)
		m := meter.New(root)
		machineAfter.write(t, root)

		u, err := m.Read(dir)
		if err != nil || u.OpenFiles < 3 || u.OpenFilesLimit <= u.OpenFiles || (u.DockerDiskTotalBytes > 0) != isVisible {
			t.Errorf("with %s: got %+v, %v", dir, u, err)
		}
	}
}

func TestNoFigureWithoutTwoReadings(t *testing.T) {
	root := t.TempDir()
	m := meter.New(root)
	machineBefore.write(t, root)
	if u, err := m.Read(""); err == nil {
		t.Errorf("the first reading gave %+v", u)
	}
}
