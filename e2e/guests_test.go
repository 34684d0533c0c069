//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
)

// guest is a client of a group that runs storySource for the host GROUP.test. It keeps its session's cookie.
type guest struct {
	group  string
	header http.Header

	mu     sync.Mutex
	cookie *http.Cookie
	// instances has those that have served it, in the order of their first responses.
	instances []string
}

// get returns the instance that has responded, and an error unless the status is 200.
func (g *guest) get(ctx context.Context, n *node, path string) (instance string, err error) {
	return g.send(ctx, n, http.MethodGet, path, "")
}

func (g *guest) send(ctx context.Context, n *node, method, path, body string) (instance string, err error) {
	ctx, cancel := context.WithTimeout(ctx, settleDeadline)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+n.traffic()+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	g.identify(req)

	resp, err := n.http.Do(req)
	if err != nil {
		return "", err
	}
	instance = g.remember(resp)
	text, err := readAll(resp.Body, nil)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s responded %s: %s", n.name, resp.Status, text)
	}
	return instance, err
}

func (g *guest) identify(req *http.Request) {
	g.mu.Lock()
	defer g.mu.Unlock()

	req.Host = g.group + ".test"
	maps.Copy(req.Header, g.header)
	if g.cookie != nil {
		req.AddCookie(g.cookie)
	}
}

func (g *guest) remember(resp *http.Response) (instance string) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if cookies := resp.Cookies(); len(cookies) > 0 {
		g.cookie = cookies[0]
	}
	instance = resp.Header.Get("Served-By")
	if instance != "" && !slices.Contains(g.instances, instance) {
		g.instances = append(g.instances, instance)
	}
	return instance
}

// servedBy returns the instances that have served the guest. The first has its session.
func (g *guest) servedBy() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.instances)
}

// startTasks has a key of a group that runs storySource start some tasks, which are JSON objects.
func (n *node) startTasks(ctx context.Context, group, key string, tasks ...string) error {
	g := &guest{group: group, header: http.Header{"Content-Type": {"application/json"}}}
	_, err := g.send(ctx, n, http.MethodPost, "/"+key, `{"tasks": [`+strings.Join(tasks, ",")+`]}`)
	return err
}
