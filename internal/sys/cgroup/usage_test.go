package cgroup_test

import (
	"os"
	"slices"
	"testing"
	"testing/fstest"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/cgroup"
)

func TestUsageOfAContainer(t *testing.T) {
	const v2, v1 = "sys/fs/cgroup/system.slice/docker-abc.scope/", "sys/fs/cgroup/"
	modern := map[string]string{
		"proc/7/cgroup":     "0::/system.slice/docker-abc.scope/init.scope\n",
		v2 + "cpu.stat":     "usage_usec 1500000\nuser_usec 1\n",
		v2 + "memory.max":   "4096\n",
		v2 + "memory.stat":  "active_file 100\ninactive_file 1000\n",
		v2 + "pids.current": "3\n", v2 + "memory.current": "3000\n",
		v2 + "cgroup.procs": "7\n0\n", v2 + "init.scope/cgroup.procs": "8\n",
	}
	old := map[string]string{
		"proc/7/cgroup":                                "3:pids:/docker/abc\n2:memory:/docker/abc\n1:cpu,cpuacct:/docker/abc\n0::/\n",
		v1 + "cpuacct/docker/abc/cpu.stat":             "nr_periods 0\n",
		v1 + "cpuacct/docker/abc/cpuacct.usage":        "1500000000\n",
		v1 + "memory/docker/abc/memory.usage_in_bytes": "3000\n",
		v1 + "memory/docker/abc/memory.limit_in_bytes": "9223372036854771712\n",
		v1 + "memory/docker/abc/memory.stat":           "inactive_file 1\ntotal_inactive_file 1000\n",
		v1 + "pids/docker/abc/pids.current":            "3\n",
		v1 + "memory/docker/abc/cgroup.procs":          "7\n8\n",
	}

	for name, c := range map[string]struct {
		files       map[string]string
		id, without string
		limit       int64 // 0 if it cannot be read
	}{
		"version 2":                 {files: modern, id: "abc", limit: 4096},
		"version 2, no limit":       {files: modern, id: "abc", without: v2 + "memory.max", limit: 8192},
		"version 1":                 {files: old, id: "abc", limit: 8192},
		"the PID is another's here": {files: modern, id: "123"},
		"no ID":                     {files: modern},
		"the process is hidden":     {files: modern, id: "abc", without: "proc/7/cgroup"},
		"memory is not accounted":   {files: modern, id: "abc", without: v2 + "memory.current"},
	} {
		t.Run(name, func(t *testing.T) {
			files := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:       8 kB\nMemFree: 1 kB\n")}}
			for path, text := range c.files {
				files[path] = &fstest.MapFile{Data: []byte(text)}
			}
			delete(files, c.without)
			root := t.TempDir()
			if err := os.CopyFS(root, files); err != nil {
				t.Fatal(err)
			}

			var want cgroup.Usage
			if c.limit > 0 {
				want = cgroup.Usage{CPU: 1500 * time.Millisecond, Memory: 2000, MemoryLimit: c.limit, Processes: 3}
			}
			group := cgroup.Of(root, "7").Find(c.id)
			if got := group.PIDs(); c.limit > 0 && !slices.Equal(got, []int{7, 8}) {
				t.Errorf("got the processes %v", got)
			}
			if got, ok := group.Read(); got != want || ok != (c.limit > 0) {
				t.Errorf("got %+v, %t, want %+v", got, ok, want)
			}
		})
	}
}
