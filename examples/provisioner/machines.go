package main

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	maxMachines = 100
	maxOutput   = 64 << 10
	// remember is how long the id of a forgotten machine is refused: much longer than a signature is good.
	remember = time.Hour
)

// order has the fields that this provisioner uses.
type order struct {
	Cluster, ID, Group, Image, UserData string
	Term                                uint64
	SecurityGroups                      []string
	Environment                         map[string]string
	TimeoutSeconds                      float64
	Forget                              bool
}

type machine struct {
	ID             string    `json:"id"`
	Group          string    `json:"group"`
	Term           uint64    `json:"term"`
	State          string    `json:"state"`
	PrivateAddress string    `json:"privateAddress,omitempty"`
	PublicAddress  string    `json:"publicAddress,omitempty"`
	StartedAt      time.Time `json:"startedAt,omitzero"`
	EndedAt        time.Time `json:"endedAt,omitzero"`
	ExitCode       *int      `json:"exitCode,omitempty"`
	Signal         string    `json:"signal,omitempty"`

	forgotten time.Time
	stop      func(timeout time.Duration) // nil once it was called
	output    []byte
	dropped   int
}

type machineKey struct{ cluster, id string }

// cloud keeps its machines in memory, because they end with it. A real one stores each id before it acts on it.
type cloud struct {
	images         string
	securityGroups []string
	life           context.Context
	cancel         context.CancelFunc
	running        sync.WaitGroup

	mu       sync.Mutex
	count    int // of running machines
	machines map[machineKey]*machine
}

func newCloud(images string, securityGroups []string) *cloud {
	c := &cloud{images: images, securityGroups: securityGroups, machines: map[machineKey]*machine{}}
	c.life, c.cancel = context.WithCancel(context.Background())
	return c
}

func (c *cloud) close() {
	c.cancel()
	c.running.Wait()
}

func refuse(status int, format string, args ...any) (int, any) {
	return status, map[string]string{"message": fmt.Sprintf(format, args...)}
}

// obey returns the status and the body of the answer to an order.
func (c *cloud) obey(action string, o order) (int, any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := machineKey{o.Cluster, o.ID}
	m := c.machines[key]
	switch {
	case action == "list":
		return http.StatusOK, map[string]any{"machines": c.list(o.Cluster)}
	case action == "start" && m == nil:
		return c.start(o)
	case action == "stop" && m == nil: // its start may still arrive
		c.machines[key] = &machine{ID: o.ID, State: "ended", forgotten: time.Now()}
		fallthrough
	case m == nil, action != "start" && !m.forgotten.IsZero():
		return refuse(http.StatusNotFound, "there is no machine %s", o.ID)
	case action == "logs":
		return http.StatusOK, map[string]any{"output": m.output, "offset": m.dropped}
	case action != "start" && action != "stop":
		return refuse(http.StatusNotImplemented, "there is no call %s", action)
	case o.Term < m.Term:
		return refuse(http.StatusConflict, "term %d is older than %d", o.Term, m.Term)
	case action == "stop" && m.stop != nil:
		m.stop(time.Duration(o.TimeoutSeconds * float64(time.Second)))
		m.stop = nil
	case o.Forget && m.State == "ended":
		m.forgotten, m.output = time.Now(), nil
	}
	m.Term = o.Term
	return http.StatusOK, *m
}

func (c *cloud) list(cluster string) []machine {
	maps.DeleteFunc(c.machines, func(_ machineKey, m *machine) bool {
		return !m.forgotten.IsZero() && time.Since(m.forgotten) > remember
	})
	list := []machine{}
	for key, m := range c.machines {
		if key.cluster == cluster && m.forgotten.IsZero() {
			list = append(list, *m)
		}
	}
	return list
}

// start judges an order, which any deployer may have written, and makes its machine.
func (c *cloud) start(o order) (int, any) {
	program, err := exec.LookPath(c.images + "/" + o.Image)
	switch {
	case !filepath.IsLocal(o.Image):
		return refuse(http.StatusForbidden, "image %s is not allowed", o.Image)
	case slices.ContainsFunc(o.SecurityGroups, func(g string) bool { return !slices.Contains(c.securityGroups, g) }):
		return refuse(http.StatusForbidden, "only the security groups %v are allowed", c.securityGroups)
	case err != nil:
		return refuse(http.StatusNotFound, "image %s does not exist", o.Image)
	case c.count >= maxMachines:
		return refuse(http.StatusTooManyRequests, "%d machines run already", c.count)
	}
	m, err := c.boot(program, o)
	if err != nil {
		return refuse(http.StatusServiceUnavailable, "%v", err)
	}
	c.machines[machineKey{o.Cluster, o.ID}] = m
	c.count++
	return http.StatusOK, *m
}

func (c *cloud) boot(program string, o order) (*machine, error) {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	_ = free.Close()
	host, port, _ := net.SplitHostPort(free.Addr().String())
	m := &machine{ID: o.ID, Group: o.Group, Term: o.Term, State: "running", PrivateAddress: free.Addr().String(), PublicAddress: host, StartedAt: time.Now()}
	cmd := exec.CommandContext(c.life, program)
	for name, value := range o.Environment {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	cmd.Env = append(cmd.Env, "PORT="+port, "PACELINE_INSTANCE="+o.ID, "PACELINE_GROUP="+o.Group, "PACELINE_USER_DATA="+o.UserData)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = console{c, m}, console{c, m}, time.Second
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	m.stop = func(timeout time.Duration) {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		time.AfterFunc(timeout, func() { _ = cmd.Process.Kill() })
	}
	c.running.Go(func() {
		_ = cmd.Wait() // the state says how it ended
		c.mu.Lock()
		defer c.mu.Unlock()
		c.count--
		m.State, m.EndedAt, m.ExitCode, m.stop = "ended", time.Now(), new(cmd.ProcessState.ExitCode()), nil
		m.Signal = map[syscall.Signal]string{syscall.SIGTERM: "TERM", syscall.SIGKILL: "KILL"}[cmd.ProcessState.Sys().(syscall.WaitStatus).Signal()]
	})
	return m, nil
}

// console keeps the end of a machine's output.
type console struct {
	*cloud
	*machine
}

// Write implements [io.Writer].
func (c console) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	extra := max(0, len(c.output)+len(p)-maxOutput)
	c.output, c.dropped = append(c.output, p...)[extra:], c.dropped+extra
	return len(p), nil
}
