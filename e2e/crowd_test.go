//go:build linux

package e2e_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const (
	crowdFiles  = 1024
	crowdMemory = 384 << 20
	// crowdBudget is how many of crowdFiles are for traffic.
	crowdBudget = 672
	// crowdArrival is how long a crowd takes to arrive, so that the kernel's queue does not overflow.
	crowdArrival = time.Second
	crowdPort    = "18080"
	linkPort     = "15432"
	minVisits    = 100
)

// holdingServer holds WebSockets, event streams and downloads, answers other requests, and echoes what is not HTTP.
const holdingServer = `
import asyncio, os
async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        while line := await reader.readline():
            if b" HTTP/" not in line:
                writer.write(line)
                continue
            await reader.readuntil(b"\r\n\r\n")
            if b"/socket" in line:
                writer.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
            elif b"/events" in line:
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: hello\n\n")
            elif b"/endless" in line:
                writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
                for _ in range(10_000):
                    writer.write(bytes(1 << 16))
                    await writer.drain()
            else:
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
    except (OSError, EOFError):
        pass
    writer.close()
async def main() -> None:
    server = await asyncio.start_server(serve, os.environ["PACELINE_ADDRESS"], int(os.environ["PORT"]), backlog=1024)
    await server.serve_forever()
asyncio.run(main())
`

func webSocketCrowd(clients int, finding string) crowdKind {
	request := crowdHead("GET", "/socket", "Connection: Upgrade", "Upgrade: websocket")
	return crowdKind{name: "WebSockets", clients: clients, addresses: 250, protocol: "http/1.1", request: request, finding: finding}
}

// TestCrowds sends each kind of crowd, at three times the budget, to a leader with few descriptors and little memory.
func TestCrowds(t *testing.T) {
	inCI(t)
	const site, nobody = "goes to group crowded.", "goes to connections that have sent no request."
	n := crowdedLeader(t, crowdFiles)
	upload := crowdHead("POST", "/", "Content-Length: 1000000") + strings.Repeat("x", 17<<10)

	// A finding outlasts its crowd, so the next one has another.
	kinds := []crowdKind{
		{name: "idle", clients: 3 * crowdBudget, addresses: 250, request: crowdHead("GET", "/"), finding: site},
		{name: "slow", clients: 3 * crowdBudget, addresses: 250, request: "GET / HTTP/1.1\r\nHost: crow", finding: nobody},
		webSocketCrowd(3*crowdBudget/2, site),
		{
			name: "HTTP/2 streams", clients: 3*crowdBudget/250 + 1, addresses: 1, protocol: "h2", request: streamsOf("crowded.test", "/events", 1<<16, 0),
			finding: "goes to group crowded, mostly from one address.",
		},
		{name: "uploads", clients: 3 * crowdBudget / 2, addresses: 4, request: upload, finding: site},
	}
	for _, c := range kinds[:rounds(1, len(kinds))] {
		n.withstand(c)
	}
}

// TestCrowdsBeyondMemory is TestCrowds with descriptors to spare.
func TestCrowdsBeyondMemory(t *testing.T) {
	full(t)
	const memory = "lack of memory; the largest share goes to "
	n := crowdedLeader(t, 16*crowdFiles)
	for _, c := range []crowdKind{
		webSocketCrowd(3500, memory+"group crowded."),
		{
			name: "large heads without a window", clients: 20, addresses: 4, protocol: "h2", request: streamsOf("unknown.test", "/", 0, 20),
			finding: memory + "connections that have sent no request",
		},
		{name: "slow readers", clients: 300, addresses: 250, request: crowdHead("GET", "/endless"), isDeaf: true, finding: memory + "group crowded."},
	} {
		n.withstand(c)
	}
}

// TestCrowdAtTheAPI opens more connections to the API than the node may have open files. Links and sites go on.
func TestCrowdAtTheAPI(t *testing.T) {
	full(t)
	n := crowdedLeader(t, crowdFiles)
	for range crowdFiles + 100 {
		conn, err := net.Dial("tcp", n.api())
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		_, err = io.WriteString(conn, "GET /healthz HTTP/1.1\r\nHost: node\r\n\r\n")
		must(t, err)
	}

	for k := range minVisits {
		must(t, errors.Join(n.visitOtherSite(t.Context(), k), n.useNewLink(t.Context(), k)))
	}
}

// crowdedLeader starts three nodes with a limit of open files, two sites and a database, and returns the leader.
func crowdedLeader(t *testing.T, files int) *node {
	needs(t, "prlimit", python)
	bundle := filepath.Join(t.TempDir(), "traffic.pem")
	must(t, os.WriteFile(bundle, selfSigned(t, "other.test", time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)).Bytes(), 0o600))

	// Tests that run beside this one must not cause an election.
	f := newFleet(t, 3, "--allow", python, "--traffic-cert", bundle, "--traffic-key", bundle, "--profile", tier.Pick("wan", "wan", "lan"))
	for _, n := range f.nodes {
		n.under = []string{"prlimit", fmt.Sprint("--nofile=", files), fmt.Sprint("--data=", crowdMemory), "env", "-u", "GOGC"}
		n.flags = []string{"--internal-addr", n.ip}
	}
	f.startAll()
	f.whole()

	for name, flags := range map[string][]string{
		"crowded": {"--route", "--listen", crowdPort, "--host", "crowded.test", "--buffer-requests"},
		"other":   {"--host", "other.test"},
		"db":      {"--internal=" + linkPort + "/tcp"},
	} {
		f.cli(append([]string{"deploy", name, "--detach", "--command", python, "--arg", "-c", "--arg", holdingServer}, flags...)...)
	}

	n := f.leader()
	eventually(t, settleDeadline, "all groups through the leader", func() error {
		if serving := n.servingInstances(); len(serving) != 3 {
			return fmt.Errorf("only %v serve", serving)
		}
		return errors.Join(n.visitOtherSite(t.Context(), 0), n.useNewLink(t.Context(), 0))
	})
	return n
}

// withstand checks what must hold while a crowd is at a node: for a minute, or in the short form until the status names it.
func (n *node) withstand(c crowdKind) {
	f, t, began := n.f, n.f.t, time.Now()
	eventually(t, settleDeadline, "the end of the last crowd", func() error {
		files, err := n.metric(`paceline_proxy_budget_used{resource="files"}`)
		if files > crowdBudget/10 {
			return fmt.Errorf("%.0f descriptors are in use", files)
		}
		return err
	})

	elections, instances, shed := f.gains(), n.servingInstances(), n.shedSoFar()
	held, err := net.Dial("tcp", net.JoinHostPort(n.ip, linkPort))
	must(t, err)
	defer func() { _ = held.Close() }()

	disperse := c.gather(n, 5*time.Second)
	defer disperse()
	eventually(t, settleDeadline, c.name+" are shed", func() error {
		if n.shedSoFar() == shed {
			return errors.New("nothing was")
		}
		return nil
	})

	var visits, links, calls tries
	var probes sync.WaitGroup
	until := time.Now().Add(tier.Pick(0, 0, time.Minute))
	probes.Go(func() { visits.repeat(t.Context(), minVisits, until, n.visitOtherSite) })
	probes.Go(func() {
		links.repeat(t.Context(), minVisits, until, func(ctx context.Context, k int) error { return errors.Join(n.useNewLink(ctx, k), query(held)) })
	})
	probes.Go(func() { calls.repeat(t.Context(), minVisits/5, until, n.writeOnNewConnection) })
	awaitStatus(t, "naming "+c.name, settleDeadline, f.others(n)[:1], namesCrowd(n, c.finding))
	probes.Wait()

	if 100*len(visits.failures) > visits.count || len(links.failures) > 0 || len(calls.failures) > 0 {
		t.Errorf("%s: too much has failed", c.name)
	}
	if more := f.gains() - elections; more > 0 {
		t.Errorf("%s: %.0f leaders were elected", c.name, more)
	}
	if now := n.servingInstances(); !maps.Equal(now, instances) {
		t.Errorf("%s: the instances were %v, and are %v", c.name, instances, now)
	}

	resident, err := n.metric("process_resident_memory_bytes")
	must(t, err)
	t.Logf("%s: in %.0f s %.0f shed, %.0f MiB resident; other site: %v; links: %v; API: %v", c.name, time.Since(began).Seconds(), n.shedSoFar()-shed, resident/(1<<20), &visits, &links, &calls)
}

func namesCrowd(n *node, text string) func(*client.Status) error {
	return func(st *client.Status) error {
		findings := slices.Concat(st.Problems, st.Warnings)
		if !slices.ContainsFunc(findings, func(p client.StatusProblem) bool {
			return strings.HasPrefix(p.Code, "traffic_") && p.Name == n.name && strings.Contains(p.Message+".", text)
		}) {
			return fmt.Errorf("%s reports %+v", st.Node, findings)
		}
		return nil
	}
}

// tries counts the attempts at one thing.
type tries struct {
	count    int
	failures []error
}

// repeat tries at least so often, and until a time.
func (r *tries) repeat(ctx context.Context, least int, until time.Time, try func(ctx context.Context, k int) error) {
	pause := max(time.Until(until)/time.Duration(10*least), 15*time.Millisecond)
	for ; (r.count < least || time.Now().Before(until)) && async.Sleep(ctx, pause); r.count++ {
		attempt, cancel := context.WithTimeout(ctx, opDeadline)
		if err := try(attempt, r.count); err != nil {
			r.failures = append(r.failures, err)
		}
		cancel()
	}
}

func (r *tries) String() string {
	return fmt.Sprintf("%d of %d failed %q", len(r.failures), r.count, r.failures[:min(len(r.failures), maxTexts)])
}

// visitOtherSite is the k-th visitor of the site that has no crowd, with a new connection.
func (n *node) visitOtherSite(ctx context.Context, k int) error {
	raw, err := dialFrom(ctx, net.IPv4(127, 63, 2, byte(1+k%250)), n.traffic())
	if err != nil {
		return err
	}
	defer func() { _ = raw.Close() }()

	conn := trustingClient(raw, "http/1.1")
	_ = conn.SetDeadline(time.Now().Add(opDeadline))
	if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: other.test\r\n\r\n"); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}

	body, err := readAll(resp.Body, nil)
	if err == nil && resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s", resp.Status, body)
	}
	return err
}

func (n *node) useNewLink(ctx context.Context, _ int) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(n.ip, linkPort))
	if err != nil {
		return err
	}
	return errors.Join(query(conn), conn.Close())
}

// query sends a line to the database, and reads its echo.
func query(conn net.Conn) error {
	_ = conn.SetDeadline(time.Now().Add(opDeadline))
	if _, err := io.WriteString(conn, "?\n"); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, make([]byte, 2))
	return err
}

// writeOnNewConnection needs a descriptor at the API, and a round of Raft.
func (n *node) writeOnNewConnection(ctx context.Context, k int) error {
	transport := new(http.Transport)
	defer transport.CloseIdleConnections()
	c, err := client.New(client.Config{Endpoints: []string{n.api()}, HTTP: &http.Client{Transport: transport}})
	if err != nil {
		return err
	}
	_, err = put(ctx, c, "crowded-api", fmt.Sprint(k), client.Once())
	return err
}

// servingInstances returns the incarnations of the instances that get traffic.
func (n *node) servingInstances() map[string]int {
	list, err := n.cli().ListInstances(n.f.t.Context())
	must(n.f.t, err)

	serving := map[string]int{}
	for _, i := range list.Items {
		if i.Serves() {
			serving[i.ID] = i.Incarnation
		}
	}
	return serving
}

func (n *node) shedSoFar() (sum float64) {
	for _, action := range []string{"idle_closed", "refused", "cut_off"} {
		eventually(n.f.t, settleDeadline, "the node's metrics", func() error {
			count, err := n.metric(fmt.Sprintf("paceline_proxy_shed_total{action=%q}", action))
			sum += count
			return err
		})
	}
	return sum
}
