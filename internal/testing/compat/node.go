package compat

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

const (
	adminToken = "compat-admin-token-01"
	tokens     = "viewer:compat-viewer-token-01\noperator:compat-operator-token-01\nadmin:" + adminToken + "\n"
	// patience bounds each wait; nothing depends on its length.
	patience = 2 * time.Minute
)

// node is a cluster of one node of a program, on loopback.
type node struct {
	program      *Program
	dir          string
	api, traffic string
	agent        *exec.Cmd
	exited       chan struct{}
}

// startNode returns a node that is ready. The caller must stop it.
func startNode(ctx context.Context, p *Program) (*node, error) {
	dir, err := os.MkdirTemp(p.work, "node-")
	if err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return nil, err
	}
	defer log.Close() //nolint:errcheck // only the agent writes to it

	listeners := []string{"API", "PEER", "GOSSIP", "TRAFFIC", "DNS", "REDIS", "REDIS_CLUSTER"}
	addresses, err := freeAddresses(listeners)
	err = errors.Join(err, os.Chmod(dir, 0o755), os.WriteFile(filepath.Join(dir, "tokens"), []byte(tokens), 0o600))
	if err != nil {
		return nil, err
	}

	n := &node{program: p, dir: dir, api: addresses["API"], traffic: addresses["TRAFFIC"], exited: make(chan struct{})}
	n.agent = p.command(context.WithoutCancel(ctx), dir, "agent", "--name", "n1", "--zone", "a", "--data-dir", filepath.Join(dir, "data"),
		"--token-file", "tokens", "--allow", "/bin/sh", "--cpu", "8", "--instance-ports", "31000-31999", "--evaluation-interval", "1s")
	// Unlike a flag, the variable of a listener is ignored by a release that lacks it.
	for name, address := range addresses {
		n.agent.Env = append(n.agent.Env, "PACELINE_"+name+"_ADDR="+address)
	}
	n.agent.Stdout, n.agent.Stderr = log, log
	if err := n.agent.Start(); err != nil {
		return nil, err
	}
	go func() {
		_ = n.agent.Wait() // until reports an early end, with the log
		close(n.exited)
	}()

	err = n.until(ctx, func() error {
		_, err := get(ctx, n.api, "/readyz")
		return err
	})
	if err != nil {
		n.stop()
		return nil, err
	}
	return n, nil
}

// freeAddresses returns a different unused loopback address for each name.
func freeAddresses(names []string) (map[string]string, error) {
	addresses := map[string]string{}
	for _, name := range names {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addresses[name] = l.Addr().String()
	}
	return addresses, nil
}

func (n *node) stop() {
	_ = n.agent.Process.Signal(syscall.SIGTERM) // it fails if the agent has ended
	select {
	case <-n.exited:
	case <-time.After(patience):
		_ = n.agent.Process.Kill()
		<-n.exited
	}
}

// until calls try until it succeeds, the agent ends, or the patience is over.
func (n *node) until(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
			continue
		case <-ctx.Done():
		case <-n.exited:
		}
		log, _ := os.ReadFile(filepath.Join(n.dir, "log"))
		return fmt.Errorf("%w\nthe node's log:\n%s", err, log)
	}
}

// run runs a command against the node, and returns its standard output.
func (n *node) run(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	cmd := n.program.command(ctx, n.dir, args...)
	cmd.Env = append(cmd.Env, "PACELINE_ENDPOINTS="+n.api, "PACELINE_TOKEN="+adminToken)
	return output(cmd)
}

// get returns the body of a successful response.
func get(ctx context.Context, address, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+adminToken)

	c := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()

	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s: %s", path, res.Status, body)
	}
	return body, err
}
