package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/harness/nshost"
)

const appImage = "bench/app:1"

func onEach(h *nshost.Hosts, do func(*nshost.Host) error) error {
	errs := make([]error, len(h.All))
	var all sync.WaitGroup
	for k, m := range h.All {
		all.Go(func() { errs[k] = do(m) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// importApp gives all engines the same image of one binary, and returns its ID.
func importApp(ctx context.Context, h *nshost.Hosts, binary string) (string, error) {
	content, err := os.ReadFile(binary)
	if err != nil {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(h.Dir, "app"), content, 0o755); err != nil {
		return "", err
	}

	id, err := h.All[0].Run(ctx, `tar -c app | docker import -c 'ENTRYPOINT ["/app"]' -c 'EXPOSE 8080' - `+appImage+"\ndocker save -o app.tar "+appImage)
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(id), onEach(h, func(m *nshost.Host) error {
		_, err := m.Run(ctx, "docker load -q -i app.tar")
		return err
	})
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// dialingClient keeps no connection, so none outlives a restart.
func dialingClient(dial dialFunc) *http.Client {
	return &http.Client{Timeout: attemptDeadline, Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
}

// clientIn returns a client whose connections begin in the network of a host or of the switch.
func clientIn(inNetwork func(open func() error) error) *http.Client {
	return dialingClient(func(ctx context.Context, network, address string) (c net.Conn, err error) {
		err = inNetwork(func() (err error) {
			c, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return c, err
	})
}

// callEngine is one request to a host's engine.
func callEngine(ctx context.Context, m *nshost.Host, method, path string, body, into any) error {
	cli := dialingClient(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", m.Path("/run/docker.sock"))
	})
	return callAPI(ctx, cli, "docker", method, path, body, into)
}

// containersOn returns the IDs of the containers that run on a host.
func containersOn(ctx context.Context, m *nshost.Host) (ids []string, err error) {
	var list []struct{ ID string }
	err = callEngine(ctx, m, http.MethodGet, "/containers/json", nil, &list)
	for _, c := range list {
		ids = append(ids, c.ID)
	}
	return ids, err
}

func allContainers(ctx context.Context, h *nshost.Hosts) (all []string, _ error) {
	for _, m := range h.All {
		ids, err := containersOn(ctx, m)
		if err != nil {
			return nil, err
		}
		all = append(all, ids...)
	}
	return all, nil
}

// hostUse is what the agent and Docker's processes use, without the application. CPU is in seconds, or in percent of a core.
type hostUse struct{ agentCPU, dockerCPU, rssMiB float64 }

// idleUse returns the mean of the hosts over a window, in which nothing asks them.
func idleUse(ctx context.Context, h *nshost.Hosts, window time.Duration) (hostUse, error) {
	total := func() (u hostUse) {
		for _, m := range h.All {
			u.addProcesses(m.Path("/proc"))
		}
		return u
	}

	async.Sleep(ctx, idleSettling)
	begin, before := time.Now(), total()
	async.Sleep(ctx, window)
	seconds, after := time.Since(begin).Seconds(), total()

	hosts := float64(len(h.All))
	return hostUse{
		agentCPU:  100 * (after.agentCPU - before.agentCPU) / seconds / hosts,
		dockerCPU: 100 * (after.dockerCPU - before.dockerCPU) / seconds / hosts,
		rssMiB:    after.rssMiB / hosts,
	}, errors.Join(ctx.Err(), unless(after.rssMiB > 0, "no process of Docker is visible"))
}

// addProcesses adds the processes of a proc file system.
func (u *hostUse) addProcesses(proc string) {
	dirs, _ := filepath.Glob(filepath.Join(proc, "[0-9]*")) // the pattern is valid
	for _, dir := range dirs {
		name, cpu, rssPages := readProcess(dir)
		switch {
		case name == "paceline":
			u.agentCPU += cpu.Seconds()
		case strings.HasPrefix(name, "docker"), strings.HasPrefix(name, "containerd"), strings.HasPrefix(name, "runc"):
			u.dockerCPU += cpu.Seconds()
		default:
			continue
		}
		u.rssMiB += float64(rssPages) * float64(os.Getpagesize()) / (1 << 20)
	}
}

// readProcess returns no name for a process that has ended. The CPU time includes reaped children, such as health checks.
func readProcess(dir string) (name string, cpu time.Duration, rssPages int64) {
	stat, _ := os.ReadFile(filepath.Join(dir, "stat"))
	head, rest, _ := strings.CutLast(string(stat), ")")
	_, name, _ = strings.Cut(head, "(")

	var user, system, childUser, childSystem int64
	fields := strings.Fields(rest)
	if len(fields) < 22 {
		return "", 0, 0
	}
	_, _ = fmt.Sscan(strings.Join(fields[11:15], " "), &user, &system, &childUser, &childSystem)
	rssPages, _ = strconv.ParseInt(fields[21], 10, 64)

	// Ticks are too coarse for a process at rest, but not every kernel has the scheduler's count.
	threads, _ := filepath.Glob(filepath.Join(dir, "task", "*", "schedstat"))
	for _, file := range threads {
		text, _ := os.ReadFile(file)
		own, _ := parseSchedstat(string(text)) // 0 if the thread has ended
		cpu += own
	}
	if cpu == 0 {
		cpu = time.Duration(user+system) * tick
	}
	return name, cpu + time.Duration(childUser+childSystem)*tick, rssPages
}
