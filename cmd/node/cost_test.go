//go:build !race

package node_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// allocated is what one request allocates.
type allocated struct{ objects, bytes float64 }

// TestAllocationsOfRequests sends requests over sockets to a whole node. Its client and its instance allocate nothing.
// The limits are about 5% above what it measures. The node has no peers, because what Raft sends to them depends on timing.
//
// The runtime counts for the whole process, so this test must not be parallel. The race detector would add
// allocations of its own.
func TestAllocationsOfRequests(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // so that the node's goroutines run in the same order on every machine
	server := nodeWithServices(t)
	value := strings.Repeat("x", 100)

	for _, c := range []struct {
		name, addr string
		request    func(n int) string
		limit      allocated
	}{
		{"a proxied request", server.Traffic(), func(int) string { return request("GET", "/", "") }, allocated{0, 0}},
		{"a read", server.API(), func(int) string { return request("GET", "/v1/templates/web?consistency=strong", "") }, allocated{93, 7600}},
		{"a new session", server.API(), func(n int) string {
			return request("POST", fmt.Sprintf("/v1/groups/sticky/sessions/s%d/route", n), "")
		}, allocated{238, 23000}},
		{"a write", server.API(), func(n int) string {
			return request("PUT", fmt.Sprintf("/v1/templates/o%05d", n), `{"driver":"process","command":"@sample","labels":{"note":"`+value+`"}}`)
		}, allocated{265, 28800}},
	} {
		got := allocatedBy(t, c.addr, c.request)
		t.Logf("%s: %.1f allocations of %.0f bytes", c.name, got.objects, got.bytes)
		if got.objects > c.limit.objects || got.bytes > c.limit.bytes {
			t.Errorf("%s allocates more than %+v; -memprofile with -memprofilerate 1 shows where", c.name, c.limit)
		}
	}
}

// nodeWithServices starts a cluster of one node, with the services "web" and "sticky".
func nodeWithServices(t *testing.T) *node.Node {
	instance := constantServer(t)
	nodes := startWith(t, true, threeConfigs(t)[:1], func(c *config.Config, env *node.Environment) {
		c.BootstrapExpect, c.Join = 1, c.Join[:1]
		c.OpenAPI = config.OpenMachine
		env.Drivers[0] = servedAt{env.Drivers[0], instance}
	})

	web, sticky := group("web", 1), group("sticky", 1)
	web.Group.Service = &fsm.Service{}
	sticky.Group.Service = &fsm.Service{PathPrefix: "/sticky", Stickiness: fsm.Stickiness{Strategy: fsm.StickyTable}}
	unchecked := fsm.HealthCheck{Type: fsm.CheckNone}
	propose(t, nodes, template("web", unchecked), web, template("sticky", unchecked), sticky)
	running(t, nodes[0], "web", 1, fsm.Healthy)
	running(t, nodes[0], "sticky", 1, fsm.Healthy)
	return nodes[0]
}

// allocatedBy sends numbered requests one after another, and counts in short batches. The node's timers add to
// some batches, and to more of them on a slow machine. So it returns the figures of a cheap batch.
func allocatedBy(t *testing.T, addr string, request func(n int) string) allocated {
	const batches, perBatch = 40, 5

	var requests [][]byte
	for n := range batches * perBatch {
		requests = append(requests, []byte(request(n)))
	}
	c, err := net.Dial("tcp", addr)
	must(t, err)
	defer c.Close()
	responses := bufio.NewReader(c)

	var objects, sizes []float64
	var before, after runtime.MemStats
	for batch := range slices.Chunk(requests, perBatch) {
		must(t, c.SetDeadline(time.Now().Add(patience)))
		runtime.ReadMemStats(&before)
		for _, r := range batch {
			_, err := c.Write(r)
			must(t, err)
			skipSuccess(t, responses)
		}
		runtime.ReadMemStats(&after)

		objects = append(objects, float64(after.Mallocs-before.Mallocs)/perBatch)
		sizes = append(sizes, float64(after.TotalAlloc-before.TotalAlloc)/perBatch)
	}

	slices.Sort(objects)
	slices.Sort(sizes)
	return allocated{objects[batches/10], sizes[batches/10]}
}

func request(method, path, body string) string {
	return fmt.Sprintf("%s %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", method, path, len(body), body)
}

// skipSuccess reads a response, which must have a status of 2xx and a Content-Length.
func skipSuccess(t *testing.T, r *bufio.Reader) {
	status, err := r.ReadSlice('\n')
	must(t, err)
	if !bytes.HasPrefix(status, []byte("HTTP/1.1 2")) {
		rest, _ := r.Peek(r.Buffered())
		t.Fatalf("%s%s", status, rest)
	}
	must(t, skipMessage(r))
}

// skipMessage reads the rest of a head, and its body.
func skipMessage(r *bufio.Reader) error {
	length := 0
	for {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return err
		}

		line = bytes.TrimSpace(line)
		if len(line) == 0 {
			_, err = r.Discard(length)
			return err
		}
		if number, ok := bytes.CutPrefix(line, []byte("Content-Length: ")); ok {
			if length, err = strconv.Atoi(string(number)); err != nil {
				return err
			}
		}
	}
}

// constantServer returns the address of an HTTP server that always sends the same response.
func constantServer(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })

	response := []byte("HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\nok")
	serve := func(c net.Conn) {
		defer c.Close()
		for r := bufio.NewReader(c); skipMessage(r) == nil; {
			_, _ = c.Write(response) // the next read fails too
		}
	}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go serve(c)
		}
	}()
	return l.Addr().String()
}

// servedAt is a driver whose instances all have one address.
type servedAt struct {
	driver.Driver
	addr string
}

func (d servedAt) Start(ctx context.Context, spec driver.Spec) (driver.Status, error) {
	status, err := d.Driver.Start(ctx, spec)
	status.Address = d.addr
	return status, err
}
