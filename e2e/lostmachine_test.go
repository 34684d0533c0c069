//go:build linux

package e2e_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// hangLimit bounds the wait for the end of the connections. Each timeout that could end one instead is ten minutes or more.
const hangLimit = 30 * time.Second

// doomedGroups are the services on the machine that vanishes. Each exists twice: see storages.
var doomedGroups = map[string]string{
	"web":  "service: {hosts: [NAME.test], timeouts: {request: 10m, stall: 10m}}",
	"grpc": "service: {hosts: [NAME.test], instanceProtocol: h2c, timeouts: {request: 10m, stall: 10m}}",
	"port": "service: {listeners: [{port: 1PORT1, protocol: tcp}]}",
	"link": "service: {internal: {port: 1PORT2, protocol: tcp}}",
}

// storage is a variant of each doomed group. An instance with a volume does not become lost when its node is down.
type storage struct{ name, template, port string }

var storages = []storage{{"plain", "", "100"}, {"volume", ", volumes: [{name: data}]", "200"}}

// nameClient keeps a connection to each member of its project, and sends a request that never ends.
const nameClient = `
kind: template
name: shop-app
image: IMAGE
command: /usr/bin/bash
healthCheck: {type: none}
args:
  - -c
  - |
    use() {
      until exec 3<>/dev/tcp/$1/$2; do sleep 0.1; done 2>/dev/null
      printf 'GET /echo HTTP/1.1\r\nHost: a\r\n\r\nGET /wait HTTP/1.1\r\n' >&3
      read -r <&3 && echo "$1 is open"
      while printf 'X-Unacknowledged: 1\r\n' >&3; do sleep 0.2; done &
      while read -r <&3; do :; done
      echo "$1 ended at $EPOCHREALTIME"
    }
    use plain 11003 & use volume 12003 & sleep 1000
---
{kind: group, name: shop-app, template: shop-app, project: shop, minSize: 1, maxSize: 1, update: {bake: 100ms}}
`

// ending is how and when a connection has ended.
type ending struct {
	path string
	at   time.Time
	err  error // nil if it has ended as it should
}

// lostMachine is a cluster of which one machine will vanish, with connections to its instances from the others.
type lostMachine struct {
	*installation
	network                 *network
	doomed, upgraded, other *node
	open                    map[string]bool // by path
	endings                 chan ending
}

// TestConnectionsToALostMachineEnd disconnects a machine and kills its processes. It prints the time from the node's
// being marked down to the end of each connection. Its long form adds the host names of a project, which need Docker.
func TestConnectionsToALostMachineEnd(t *testing.T) {
	t.Parallel()
	inCI(t)
	m, image := newLostMachine(t)
	m.deployDoomed()

	m.connect(m.upgraded, "old process")
	m.upgrade(m.upgraded)
	m.connect(m.other, "proxy")
	if isFull() {
		m.connectByName(image)
	}
	if len(m.endings) > 0 {
		t.Fatalf("a connection has ended too early: %+v", <-m.endings)
	}

	for _, n := range m.others(m.doomed) {
		m.network.cut(m.doomed, n)
	}
	vanished := time.Now()
	m.doomed.kill()
	m.doomed.endInstances()
	m.down(m.doomed)

	row, err := m.other.cli().GetNode(t.Context(), m.doomed.name)
	must(t, err)
	t.Logf("%s was marked down %s after it had vanished", row.Name, row.Since.Sub(vanished).Round(time.Millisecond))
	if isFull() {
		m.awaitEndsByName()
	}
	m.awaitEnds(row.Since)

	m.other.says("cause=instance_lost")
	m.other.says("cause=node_unreachable")
}

func newLostMachine(t *testing.T) (m *lostMachine, image string) {
	clearUpAfter := func(*node) {}
	if isFull() {
		image, clearUpAfter = redisImage(t)
	}

	f, w := wiredFleet(t, 3)
	m = &lostMachine{
		installation: &installation{fleet: f, t: t, files: filepath.Join(f.dir, "files")}, network: w,
		other: f.nodes[0], upgraded: f.nodes[1], doomed: f.nodes[2], open: map[string]bool{}, endings: make(chan ending, 64),
	}

	self, err := os.Executable()
	must(t, err)
	f.flags = append(f.flags, "--allow", m.write("programs/"+streamServer, m.read(self)))
	m.upgraded.binary = m.write(m.upgraded.name+"/paceline", m.read(os.Getenv(binEnv)))
	if isFull() {
		// The engine is outside the node's namespace, and can publish a port only at an address that both have.
		m.other.flags = []string{"--docker", "--docker-allow-image", image, "--instance-address", "127.0.0.1"}
	}

	f.startAll()
	f.whole()
	t.Cleanup(func() { _ = syscall.Kill(-m.upgraded.process.Pid(), syscall.SIGKILL) }) // its successor too
	clearUpAfter(m.other)
	return m, image
}

// deployDoomed puts all instances on one node. The others are drained only meanwhile, so that they can replace those.
func (m *lostMachine) deployDoomed() {
	var file strings.Builder
	add := func(name, template, group string, s storage) {
		text := "---\n{kind: template, name: NAME, " + m.streamTemplate() + template + s.template + "}\n" +
			"---\n{kind: group, name: NAME, template: NAME, minSize: 1, maxSize: 1, update: {bake: 100ms}, " + group + "}\n"
		file.WriteString(strings.NewReplacer("NAME", name+"-"+s.name, "PORT", s.port).Replace(text))
	}
	for _, s := range storages {
		for name, group := range doomedGroups {
			add(name, "", group, s)
		}
		if isFull() {
			add("shop", ", networking: {port: 1PORT3}", "project: shop", s)
		}
	}

	for _, n := range m.others(m.doomed) {
		m.run("node", "drain", n.name)
	}
	m.run("apply", "-f", m.write("doomed.yaml", file.String()), "--wait")
	for _, n := range m.others(m.doomed) {
		m.run("node", "undrain", n.name)
	}
}

// connect opens a connection of each kind through a node's proxy.
func (m *lostMachine) connect(n *node, via string) {
	const webSocket = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"

	for _, s := range storages {
		host := "Host: web-" + s.name + ".test\r\n"
		get := func(path, fields string) string { return "GET " + path + " HTTP/1.1\r\n" + host + fields + "\r\n" }
		path := func(name string) string { return via + ", " + s.name + ": " + name }

		m.request(path("link"), n, "127.0.0.1:1"+s.port+"2", get("/events", ""), wantReset)
		m.request(path("public TCP port"), n, n.ip+":1"+s.port+"1", get("/events", ""), wantReset)
		m.request(path("WebSocket"), n, n.traffic(), get("/ws", webSocket), wantReset)
		m.request(path("event stream"), n, n.traffic(), get("/events", ""), wantReset)
		m.request(path("download"), n, n.traffic(), get("/download", ""), wantReset)
		m.request(path("waiting request"), n, n.traffic(), "POST /wait HTTP/1.1\r\n"+host+"Expect: 100-continue\r\nContent-Length: 1\r\n\r\n?", want502)
		m.call(path("h2c stream"), n, "grpc-"+s.name+".test")
	}
}

func wantReset(r *bufio.Reader) error {
	if _, err := io.Copy(io.Discard, r); !errors.Is(err, syscall.ECONNRESET) {
		return fmt.Errorf("got the error %v, want a reset", err)
	}
	return nil
}

func want502(r *bufio.Reader) error {
	response, err := http.ReadResponse(r, nil)
	if err == nil && response.StatusCode != http.StatusBadGateway {
		return fmt.Errorf("got %s, want 502", response.Status)
	}
	return err
}

// request connects from a node's machine, waits for the first head from the instance, and then for the end in the background.
func (m *lostMachine) request(path string, from *node, address, request string, awaitEnd func(*bufio.Reader) error) {
	m.t.Helper()
	conn, err := from.dialInside(address)
	must(m.t, err)
	m.t.Cleanup(func() { _ = conn.Close() })

	must(m.t, conn.SetDeadline(time.Now().Add(settleDeadline)))
	_, err = io.WriteString(conn, request)
	must(m.t, err)

	r := bufio.NewReader(conn)
	head, err := http.ReadResponse(r, &http.Request{Method: http.MethodHead}) // which leaves the body in r
	if err != nil || head.StatusCode > http.StatusOK {
		m.t.Fatalf("%s: got %+v: %v", path, head, err)
	}
	must(m.t, conn.SetDeadline(time.Time{}))
	m.watch(path, func() error { return awaitEnd(r) })
}

// call begins a stream of HTTP/2 from end to end.
func (m *lostMachine) call(path string, n *node, host string) {
	m.t.Helper()
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	m.t.Cleanup(transport.CloseIdleConnections)

	body, err := fetch(m.t.Context(), &http.Client{Transport: transport}, "http://"+n.traffic()+"/download", host, "")
	must(m.t, err)
	m.watch(path, func() error {
		if _, err := readAll(body, nil); err == nil {
			return errors.New("it has ended like a whole response")
		}
		return nil
	})
}

func (m *lostMachine) watch(path string, awaitEnd func() error) {
	m.open[path] = true
	go func() {
		err := awaitEnd()
		m.endings <- ending{path, time.Now(), err}
	}()
}

// dialInside connects from the node's network namespace.
func (n *node) dialInside(address string) (conn net.Conn, err error) {
	namespace, err := os.Open("/run/netns/" + n.ns)
	if err != nil {
		return nil, err
	}
	defer namespace.Close() //nolint:errcheck // only read

	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // for good, so that the thread ends with the goroutine
		if err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err == nil {
			conn, err = net.DialTimeout("tcp", address, settleDeadline)
		}
	}()
	<-done
	return conn, err
}

func (m *lostMachine) connectByName(image string) {
	m.run("apply", "-f", m.write("app.yaml", strings.ReplaceAll(nameClient, "IMAGE", image)), "--wait")
	for _, s := range storages {
		m.awaitOutput(settleDeadline, s.name+" is open")
	}
}

func (m *lostMachine) awaitEndsByName() {
	for _, s := range storages {
		seconds, err := strconv.ParseFloat(m.awaitOutput(hangLimit, s.name+` ended at ([0-9.]+)`)[1], 64)
		path := "relay, " + s.name + ": host name"
		m.open[path] = true
		m.endings <- ending{path, time.UnixMilli(int64(seconds * 1000)), err}
	}
}

// awaitOutput waits until the container of nameClient has printed a pattern, and returns the match.
func (m *lostMachine) awaitOutput(within time.Duration, pattern string) (match []string) {
	m.t.Helper()
	eventually(m.t, within, "the output "+pattern, func() error {
		out := m.run("logs", "shop-app")
		if match = regexp.MustCompile(pattern).FindStringSubmatch(out); match == nil {
			return fmt.Errorf("it has printed %q", out)
		}
		return nil
	})
	return match
}

func (m *lostMachine) awaitEnds(markedDown time.Time) {
	count, last, limit := len(m.open), markedDown, time.After(hangLimit)
	for len(m.open) > 0 {
		select {
		case <-limit:
			m.t.Fatalf("these connections still hang: %v", m.open)
		case e := <-m.endings:
			delete(m.open, e.path)
			m.t.Logf("%+6.2f s  %s", e.at.Sub(markedDown).Seconds(), e.path)
			if e.err != nil {
				m.t.Errorf("%s: %v", e.path, e.err)
			}
			if e.at.After(last) {
				last = e.at
			}
		}
	}
	m.t.Logf("all %d connections had ended %s after the node was marked down", count, last.Sub(markedDown).Round(time.Millisecond))
}
