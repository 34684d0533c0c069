//go:build linux

package docker_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"testing"

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

func (n *node) awaitUsage(t *testing.T, id string) (u driver.Usage) {
	t.Helper()
	drivertest.Eventually(t, "the container has a CPU rate", func() bool {
		u, _ = n.Stats(t.Context(), id)
		return u.HasCPU
	})
	return u
}

func TestUsageComesFromTheCgroup(t *testing.T) {
	n := open(t)
	s := app("a", "")
	s.Resources.MemoryMiB = 128
	st := n.run(t, s)
	serves(t, st)
	if _, err := os.Stat(fmt.Sprintf("/proc/%d/root/paceline", st.PID)); err != nil {
		t.Skipf("the engine's containers cannot be seen from here: %v", err)
	}

	u := n.awaitUsage(t, "a")
	if !docker.ReadsCgroup(n.Driver, "a") {
		t.Error("the driver asks the engine")
	}

	text, err := ask("GET", "/containers/"+n.nameOf("a")+"/stats?stream=false&one-shot=true", nil)
	must(t, err)
	var engine struct {
		Memory struct{ Limit float64 } `json:"memory_stats"`
	}
	must(t, json.Unmarshal([]byte(text), &engine))
	if want := 100 * float64(u.RSSBytes) / engine.Memory.Limit; u.MemoryPercent != want || u.RSSBytes == 0 || u.Processes == 0 {
		t.Errorf("got %+v, want %g%% of the memory", u, want)
	}
	if u.OpenFiles < 3 || u.OpenFilesLimit <= u.OpenFiles {
		t.Errorf("got %d of %d descriptors", u.OpenFiles, u.OpenFilesLimit)
	}
}

// The engine's PID is that of another process here, as for a node in a container.
func TestUsageComesFromTheEngineWithoutACgroup(t *testing.T) {
	socket := standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/containers/json":
			_, _ = io.WriteString(w, `[{"Labels":{"paceline.instance":"a"}}]`)
		case r.URL.Query().Has("stream"):
			for second := 1; second <= 2; second++ {
				_, _ = fmt.Fprintf(w, `{"read":"2026-01-01T00:00:0%dZ","cpu_stats":{"cpu_usage":{"total_usage":%d}},"pids_stats":{"current":3},`+
					`"memory_stats":{"usage":300,"limit":1000,"stats":{"inactive_file":100}}}`, second, second*250_000_000)
			}
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		default:
			_, _ = fmt.Fprintf(w, `{"Id":"0123456789abcdef","State":{"Running":true,"Pid":%d},"HostConfig":{"NanoCpus":500000000}}`, os.Getpid())
		}
	})
	d, err := docker.New(docker.Config{Socket: socket, Dir: t.TempDir(), Node: "n1"})
	must(t, err)
	defer func() { must(t, d.Close()) }()

	want := driver.Usage{CPUPercent: 50, HasCPU: true, Cores: 0.25, MemoryPercent: 20, RSSBytes: 200, Processes: 3}
	if got := (&node{Driver: d}).awaitUsage(t, "a"); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
