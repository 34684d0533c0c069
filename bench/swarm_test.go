package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestUseOfAHost(t *testing.T) {
	files := fstest.MapFS{}
	for pid, p := range []struct {
		name                string
		ticks, childTicks   int
		nanosecondsByThread []int
	}{
		{"paceline", 900, 0, []int{1e9, 5e8}},
		{"dockerd", 900, 0, []int{2e9}},
		{"containerd-shim", 900, 100, []int{25e7}},
		{"docker-proxy", 50, 0, nil},
		{"app", 900, 0, []int{9e9}},
	} {
		stat := fmt.Sprintf("%d (%s) S 1 1 1 0 -1 0 0 0 0 0 %d 0 0 %d 20 0 1 0 0 0 %d 0", pid, p.name, p.ticks, p.childTicks, 1<<20/os.Getpagesize())
		files[fmt.Sprintf("%d/stat", pid)] = &fstest.MapFile{Data: []byte(stat)}
		for thread, ns := range p.nanosecondsByThread {
			files[fmt.Sprintf("%d/task/%d/schedstat", pid, thread)] = &fstest.MapFile{Data: fmt.Appendf(nil, "%d 0 0", ns)}
		}
	}
	files["99/cmdline"] = &fstest.MapFile{} // it has just ended

	proc := t.TempDir()
	if err := os.CopyFS(proc, files); err != nil {
		t.Fatal(err)
	}
	var got hostUse
	got.addProcesses(proc)
	if want := (hostUse{agentCPU: 1.5, dockerCPU: 3.75, rssMiB: 4}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestSwarmOptionsAreChecked(t *testing.T) {
	for args, want := range map[string]string{"-run scale,nap": `no row "nap"`, "-systems nomad": `no system "nomad"`, "-reps 0": "above zero"} {
		if _, err := parseSwarm(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}
