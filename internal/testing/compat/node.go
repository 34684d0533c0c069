package compat

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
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
	ports        *harness.Block
	agent        *harness.Process
}

// startNode returns a node that is ready. The caller must stop its agent and release its ports.
func startNode(ctx context.Context, p *Program) (*node, error) {
	dir, err := os.MkdirTemp(p.work, "node-")
	if err != nil {
		return nil, err
	}
	err = errors.Join(os.Chmod(dir, 0o755), os.WriteFile(filepath.Join(dir, "tokens"), []byte(tokens), 0o600))
	if err != nil {
		return nil, err
	}
	ports, err := harness.ReserveBlock()
	if err != nil {
		return nil, err
	}

	cmd := p.command(context.WithoutCancel(ctx), dir, "agent", "--name", "n1", "--zone", "a", "--data-dir", filepath.Join(dir, "data"),
		"--token-file", "tokens", "--allow", "/bin/sh", "--cpu", "8", "--instance-ports", "31000-31999", "--evaluation-interval", "1s")
	// Unlike a flag, the variable of a listener is ignored by a release that lacks it.
	addresses := map[string]string{}
	for i, name := range []string{"API", "PEER", "GOSSIP", "TRAFFIC", "DNS", "REDIS", "REDIS_CLUSTER"} {
		addresses[name] = fmt.Sprintf("%s:%d", harness.Loopback, ports.Base+i)
		cmd.Env = append(cmd.Env, "PACELINE_"+name+"_ADDR="+addresses[name])
	}
	cmd.Env = append(cmd.Env, fmt.Sprint("PACELINE_KEYS_PORT=", ports.Base+len(addresses)))

	n := &node{program: p, dir: dir, api: addresses["API"], traffic: addresses["TRAFFIC"], ports: ports}
	n.agent, err = harness.Start(cmd, filepath.Join(dir, "log"))
	if err == nil {
		err = n.until(ctx, func() error { return harness.Ready(ctx, n.api) })
	}
	if err != nil {
		defer ports.Release()
		return nil, errors.Join(err, n.agent.Stop(patience))
	}
	return n, nil
}

// until calls try until it succeeds, the agent ends, or the patience is over.
func (n *node) until(ctx context.Context, try func() error) error {
	return n.agent.Await(ctx, patience, try)
}

// run runs a command against the node, and returns its standard output.
func (n *node) run(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	cmd := n.program.command(ctx, n.dir, args...)
	cmd.Env = append(cmd.Env, "PACELINE_ENDPOINTS="+n.api, "PACELINE_TOKEN="+adminToken)
	cmd.Stdin = strings.NewReader("the value of a secret")
	return output(cmd)
}

// get returns the body of a successful response.
func get(ctx context.Context, address, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+adminToken)
	return send(req)
}

// send returns the body of a request's response, if it is successful.
func send(req *http.Request) ([]byte, error) {
	c := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()

	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", req.Method, req.URL.Path, res.Status, body)
	}
	return body, err
}
