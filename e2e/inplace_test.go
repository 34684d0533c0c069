//go:build linux

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

// requestPause is the time between two requests of one client of [installation.beginLoad].
const requestPause = 20 * time.Millisecond

// TestUpgradeInPlace upgrades three nodes under load, after each kind of binary that cannot start. No request fails, and a PostgreSQL
// transaction, a WebSocket and two downloads at each node survive. The long form upgrades twice, and its downloads take 40 s.
func TestUpgradeInPlace(t *testing.T) {
	t.Parallel()
	inCI(t)
	needs(t, postgresBin+"/postgres", postgresBin+"/psql")
	rounds, download := 1, time.Duration(0)
	if isFull() {
		rounds, download = 2, 40*time.Second
	}

	s := install(t, 3)
	setExpiringCertificate(t, s.nodes[0], "tls", webHost)
	s.deploy("db", "command: "+s.files+"/programs/postgres, stop: {signal: INT}, healthCheck: {type: exec, timeout: 30s, grace: 5m, "+
		"command: [/bin/sh, -c, '"+postgresBin+"/psql -h $PACELINE_ADDRESS -p $PORT -U test -l']}", 1, "internal: {protocol: tcp}")
	defer s.stopDatabase()
	s.deploy("web", s.streamTemplate()+", links: [{group: db}]", 3, "hosts: ["+webHost+"], https: {secret: tls, allowHttp: true}")
	s.deploy("sticky", s.streamTemplate(), 1, "hosts: ["+stickyHost+"], stickiness: {strategy: sticky}")
	instances := s.processIDs()

	s.awaitServices()
	survivors := s.openConnections(download)
	endLoad := s.beginLoad()
	s.failToUpgrade(s.nodes[0])

	var results []upgraded
	for range rounds {
		for _, n := range s.nodes {
			result := s.upgrade(n)
			results = append(results, result)
			if *unitFile != "" && s.systemctl(n, "show", "--value", "-p", "MainPID") != strconv.Itoa(result.PID) {
				t.Errorf("systemd does not know that process %d is %s", result.PID, n.name)
			}
		}
	}

	for _, i := range s.instances("web") {
		_, err := readAll(fetch(t.Context(), s.httpClient(false, false), "http://"+i.Address+"/release", webHost, ""))
		must(t, err)
	}
	for what, end := range survivors {
		if err := end(); err != nil {
			t.Errorf("%s has not survived: %v", what, err)
		}
	}
	for _, result := range results {
		s.awaitExit(result.PreviousPID)
	}
	endLoad()

	if now := s.processIDs(); !slices.Equal(now, instances) {
		t.Errorf("the instances were the processes %v, and are %v", instances, now)
	}
	if *unitFile != "" {
		s.checkSupervision(s.nodes[0])
	}
}

// TestUpgradeInPlaceFromRelease upgrades three nodes of the latest release under load. No request fails, a WebSocket at
// each node survives in the release's process, and the feature level rises after the last node.
func TestUpgradeInPlaceFromRelease(t *testing.T) {
	t.Parallel()
	full(t)
	from := release.Latest()
	s := installBinary(t, 3, releaseBinary(t, from))
	s.reachesLevel(from.Level)

	setExpiringCertificate(t, s.nodes[0], "tls", webHost)
	s.deploy("web", s.streamTemplate(), 3, "hosts: ["+webHost+"], https: {secret: tls, allowHttp: true}")
	s.deploy("sticky", s.streamTemplate(), 1, "hosts: ["+stickyHost+"], stickiness: {strategy: sticky}")
	instances := s.processIDs()
	s.awaitServices()
	endLoad := s.beginLoad()

	for _, n := range s.nodes {
		socket := openSocket(t, s.httpClient(true, false), "https://"+s.https(n), webHost)
		result := s.upgrade(n)
		if err := errors.Join(socket.echo(), socket.conn.CloseNow()); err != nil {
			t.Errorf("the WebSocket at %s has not survived: %v", n.name, err)
		}
		s.awaitExit(result.PreviousPID)
	}
	s.reachesNewestLevel()
	endLoad()

	if now := s.processIDs(); !slices.Equal(now, instances) {
		t.Errorf("the instances were the processes %v, and are %v", instances, now)
	}
}

// stopDatabase lets PostgreSQL free its shared memory, which would outlast SIGKILL.
func (s *installation) stopDatabase() {
	for _, group := range []string{"web", "db"} {
		if out, code := paceline(s.t.Context(), "--endpoint", s.nodes[1].api(), "group", "delete", group, "--wait=1m"); code != 0 {
			s.t.Logf("cannot delete %s: %s", group, out)
		}
	}
}

// processIDs returns those of the instances that run.
func (s *installation) processIDs() (pids []int) {
	for _, n := range s.nodes {
		for _, r := range n.records() {
			if r.Running() {
				pids = append(pids, r.PID)
			}
		}
	}
	return slices.Sorted(slices.Values(pids))
}

// awaitServices waits until each node serves each kind of request. A deploy has waited only for the first node.
func (s *installation) awaitServices() {
	for _, n := range s.nodes {
		for kind, request := range s.kindsOfRequests(n) {
			eventually(s.t, settleDeadline, kind+" at "+n.name, func() error { return request(s.t.Context()) })
		}
	}
}

// openConnections returns a function for each long connection, which ends it and reports whether it has lasted.
func (s *installation) openConnections(download time.Duration) map[string]func() error {
	survivors := map[string]func() error{}
	for _, n := range s.nodes {
		url := "https://" + s.https(n)
		socket := openSocket(s.t, s.httpClient(true, false), url, webHost)
		survivors["the WebSocket at "+n.name] = func() error { return errors.Join(socket.echo(), socket.conn.CloseNow()) }
		survivors["the download at "+n.name] = beginDownload(s.t, s.httpClient(true, false), url, webHost, download)
		survivors["the download over HTTP/2 at "+n.name] = beginDownload(s.t, s.httpClient(true, true), url, webHost, download)
	}

	for _, i := range s.instances("web") {
		link, err := readAll(fetch(s.t.Context(), s.httpClient(false, false), "http://"+i.Address+"/link", webHost, ""))
		must(s.t, err)
		survivors["the transaction through the link of "+i.Node] = beginTransaction(s.t, string(link), i.Node)
	}
	return survivors
}

// beginLoad starts a client of each kind at each node. The returned function ends them, and expects that none has seen an error.
func (s *installation) beginLoad() (end func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var clients sync.WaitGroup
	var mu sync.Mutex
	requests, longest := map[string]int{}, map[string]time.Duration{}
	s.t.Cleanup(clients.Wait)

	for _, n := range s.nodes {
		for kind, request := range s.kindsOfRequests(n) {
			clients.Go(func() {
				for failures := 0; ctx.Err() == nil && failures < 3; {
					limited, cancel := context.WithTimeout(ctx, 2*settleDeadline)
					began := time.Now()
					err := request(limited)
					cancel()
					if err != nil && ctx.Err() == nil {
						failures++
						s.t.Errorf("%s: %s at %s: %v", time.Now().Format(time.StampMilli), kind, n.name, err)
					}

					mu.Lock()
					requests[kind]++
					longest[kind] = max(longest[kind], time.Since(began).Round(time.Millisecond))
					mu.Unlock()
					time.Sleep(requestPause) //archtest:ok the rhythm of the client
				}
			})
		}
	}

	return func() {
		cancel()
		clients.Wait()
		for kind := range s.kindsOfRequests(s.nodes[0]) {
			if requests[kind] < 10*len(s.nodes) {
				s.t.Errorf("%s: only %d requests were sent", kind, requests[kind])
			}
		}
		s.t.Logf("requests: %v\nthe longest: %v", requests, longest)
	}
}

func (s *installation) kindsOfRequests(n *node) map[string]func(context.Context) error {
	echo := func(c *http.Client, url, host string) func(context.Context) error {
		return func(ctx context.Context) error {
			got, err := readAll(fetch(ctx, c, url+"/echo", host, "hello"))
			if err == nil && string(got) != "hello" {
				err = fmt.Errorf("the echo is %q", got)
			}
			return err
		}
	}

	return map[string]func(context.Context) error{
		"new connections": echo(s.httpClient(false, false), "http://"+n.traffic(), webHost),
		"keep-alive":      echo(s.httpClient(true, false), "https://"+s.https(n), webHost),
		"HTTP/2":          echo(s.httpClient(true, true), "https://"+s.https(n), webHost),
		"new sessions":    echo(s.httpClient(true, false), "http://"+n.traffic(), stickyHost),
		"DNS":             func(ctx context.Context) error { return resolve(ctx, n) },
		"API": func(ctx context.Context) error {
			_, err := n.cli().GetGroup(ctx, "web")
			return err
		},
	}
}

// failToUpgrade tries binaries that fail at each stage. After the last two, the old one has to open the data directory again.
func (s *installation) failToUpgrade(n *node) {
	taken, err := net.Listen("tcp", n.ip+":0")
	must(s.t, err)
	defer taken.Close() //nolint:errcheck // it accepts nothing

	binary := os.Getenv(binEnv)
	for _, c := range []struct {
		binary, config string
		code           int
		says           string
	}{
		{s.write("damaged", "\x7fELF, cut off"), "{}", 1, "exec format error"},
		{s.write("failing", "#!/bin/sh\nexit 2\n"), "{}", 1, "it has exited (exit status 2)"},
		{binary, "colour: red", 1, "colour"},
		{binary, "cluster-key-file: /etc/hostname", 5, "restart the node instead"},
		{binary, "token-file: /nowhere", 1, "/nowhere"},
		{binary, "peer-addr: " + taken.Addr().String(), 1, "address already in use"},
	} {
		s.copyFile(n.name+"/paceline", c.binary)
		s.write(n.name+"/agent.yaml", c.config)
		s.refuses(n, c.code, c.says)
		eventually(s.t, settleDeadline, n.name+" is ready after the failure", n.ready)
	}
	s.write(n.name+"/agent.yaml", "{}")
}

// checkSupervision expects systemd to treat a successor as it does a process that it has started.
func (s *installation) checkSupervision(n *node) {
	if restarts := s.systemctl(n, "show", "--value", "-p", "NRestarts"); restarts != "0" {
		s.t.Errorf("systemd has restarted %s %s times", n.name, restarts)
	}

	result := s.upgrade(n)
	s.systemctl(n, "reload")
	must(s.t, syscall.Kill(result.PID, syscall.SIGKILL))
	eventually(s.t, 2*settleDeadline, "the restart after a crash", func() error {
		if restarts := s.systemctl(n, "show", "--value", "-p", "NRestarts"); restarts != "1" {
			return fmt.Errorf("%s restarts", restarts)
		}
		return n.ready()
	})

	socket := openSocket(s.t, s.httpClient(true, false), "http://"+n.traffic(), webHost)
	result = s.upgrade(n)
	s.systemctl(n, "stop")
	if socket.echo() == nil {
		s.t.Error("a connection has outlasted the service")
	}
	s.awaitExit(result.PreviousPID)
	if outcome := s.systemctl(n, "show", "--value", "-p", "Result"); outcome != "success" {
		s.t.Errorf("the stop has the result %q", outcome)
	}

	s.systemctl(n, "start")
	eventually(s.t, 2*settleDeadline, n.name+" is ready", n.ready)
}

// TestUpgradeInPlaceRefusals has one node refuse each upgrade that would do harm.
func TestUpgradeInPlaceRefusals(t *testing.T) {
	t.Parallel()
	full(t)
	s := install(t, 1)
	n := s.nodes[0]

	s.refuses(n, 0, "already runs")
	s.refuses(n, 4, "has no running node", "--data-dir", s.files)
	s.refuses(n, 2, "--drain must be", "--drain", "-1s")
	s.reinstall(n)
	s.refuses(n, 5, "--unsupervised", "--unsupervised=false")

	// A program of the node's user can reach the socket, but cannot read the token.
	local := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", n.controlSocket())
	}}}
	for _, path := range []string{"/upgrade", "/report", "/propose", "/ready", "/keys", "/groupof"} {
		_, err := readAll(fetch(t.Context(), local, "http://node"+path, "node", "{}"))
		if err == nil || !strings.HasPrefix(err.Error(), "401") {
			t.Errorf("%s without the token: %v", path, err)
		}
	}

	s.run("keyspace", "create", "cache", "--in-memory", "--shards", "1", "--replicas", "1")
	s.run("kv", "put", "cache/key", "value")
	s.refuses(n, 5, "in-memory keyspace cache", "--force")
	if got := s.run("kv", "get", "cache/key"); !strings.Contains(got, "value") {
		t.Errorf("after the refusal, the key is %q", got)
	}

	s.deploy("web", s.streamTemplate(), 1, "hosts: ["+webHost+"]")
	s.run("run", "web", "--detach", "--", "/bin/sh", "-c", "sleep 600")
	eventually(t, settleDeadline, "the run", func() error {
		if len(s.processIDs()) < 2 {
			return errors.New("it has no process")
		}
		return nil
	})
	s.refuses(n, 6, "run 1 of group web to end", "--timeout", "1s", "--discard-memory")

	s.upgrade(n, "--force", "--discard-memory")
	if code := n.gone(); code != 0 {
		t.Errorf("the old process has exited with %d", code)
	}
}

// TestOldProcessEnds tries each reason for which a process that was replaced gives up its connections.
func TestOldProcessEnds(t *testing.T) {
	t.Parallel()
	full(t)
	s := install(t, 1)
	n := s.nodes[0]
	s.deploy("web", s.streamTemplate(), 1, "hosts: ["+webHost+"]")
	s.deploy("other", s.streamTemplate(), 1, "hosts: ["+stickyHost+"]")
	instances := s.processIDs()
	open := func(host string) echoSocket {
		return openSocket(t, s.httpClient(true, false), "http://"+n.traffic(), host)
	}

	socket := open(webHost)
	result := s.upgrade(n, "--drain", "1s")
	socket.awaitCut("after --drain")
	s.awaitExit(result.PreviousPID)

	socket = open(webHost)
	result = s.upgrade(n)
	must(t, syscall.Kill(result.PreviousPID, syscall.SIGHUP))
	if metrics := s.run("api", "GET", "/metrics"); !strings.Contains(metrics, "\npaceline_upgrade_old_connections 1\n") {
		t.Errorf("the metrics do not count the old connection: %s", metrics)
	}
	must(t, socket.echo())
	must(t, syscall.Kill(result.PreviousPID, syscall.SIGTERM))
	socket.awaitCut("after SIGTERM to its process")
	s.awaitExit(result.PreviousPID)
	if now := s.processIDs(); !slices.Equal(now, instances) {
		t.Errorf("the instances were the processes %v, and are %v", instances, now)
	}

	socket, turnsInternal := open(webHost), open(stickyHost)
	result = s.upgrade(n)
	s.run("group", "update", "other", "--internal")
	turnsInternal.awaitCut("of a service that has turned internal")
	must(t, socket.echo())

	s.expectNoSuccessorWithoutStore(n)
	s.deploy("later", s.streamTemplate(), 1, "hosts: [later.test]")
	s.expectNothingInherited()

	must(t, syscall.Kill(result.PID, syscall.SIGTERM))
	s.awaitExit(result.PID)
	if socket.echo() == nil {
		t.Error("a connection has outlasted the node")
	}
	s.awaitExit(result.PreviousPID)

	s.start(n)
	eventually(t, settleDeadline, "the node is ready", n.ready)
	socket = open(webHost)
	result = s.upgrade(n)
	must(t, syscall.Kill(result.PID, syscall.SIGKILL))
	socket.awaitCut("after the node has died")
	s.awaitExit(result.PreviousPID)
}

// expectNoSuccessorWithoutStore puts a file in the place of the store's directory, which the running node has open.
func (s *installation) expectNoSuccessorWithoutStore(n *node) {
	s.run("keyspace", "create", "orders", "--shards", "1")
	s.run("kv", "put", "orders/key", "value")
	store := filepath.Join(n.dir, "store")
	must(s.t, errors.Join(os.Rename(store, store+".kept"), os.WriteFile(store, nil, 0o600)))

	s.reinstall(n)
	s.refuses(n, 1, "its store does not open")
	must(s.t, errors.Join(os.Remove(store), os.Rename(store+".kept", store)))
	eventually(s.t, settleDeadline, "the node has its shards", n.ready)
}

// expectNothingInherited checks that no instance has a socket that the node has been passed.
func (s *installation) expectNothingInherited() {
	for _, pid := range s.processIDs() {
		var sockets []string
		links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
		for _, link := range links {
			if target, _ := os.Readlink(link); strings.HasPrefix(target, "socket:") {
				sockets = append(sockets, target)
			}
		}

		unixSockets := s.read("/proc/net/unix")
		for _, socket := range sockets {
			if inode := strings.Trim(socket, "socket:[]"); strings.Contains(unixSockets, " "+inode+"\n") {
				s.t.Errorf("the instance %d has the Unix %s", pid, socket)
			}
		}
	}
}

// TestUpgradeInPlaceInterrupted freezes or kills a process while the successor has the data directory, and waits for a leader.
func TestUpgradeInPlaceInterrupted(t *testing.T) {
	t.Parallel()
	full(t)
	s := install(t, 3)
	n := s.nodes[0]
	s.deploy("web", s.streamTemplate(), 3, "hosts: ["+webHost+"]")
	instances := s.processIDs()

	// interrupt lets an upgrade begin, and calls do with the successor when that has opened Raft's files.
	interrupt := func(do func(successor int)) (out string, code int) {
		s.reinstall(n)
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			out, code = s.command(n)
		}()

		must(t, harness.Poll(t.Context(), 2*settleDeadline, time.Millisecond, func() error {
			pid := holderOf(filepath.Join(n.dir, "raft", "raft.db"))
			if pid == 0 || pid == n.process.Pid() {
				return errors.New("no successor has the data directory")
			}
			do(pid)
			return nil
		}))
		<-ended
		return out, code
	}

	socket := openSocket(t, s.httpClient(true, false), "http://"+n.traffic(), webHost)
	out, code := interrupt(func(successor int) { must(t, syscall.Kill(successor, syscall.SIGSTOP)) })
	if code != 1 || !strings.Contains(out, "it was not ready within") {
		t.Errorf("a successor that hangs: exit code %d: %s", code, out)
	}
	eventually(t, settleDeadline, "the node is back", n.ready)
	must(t, socket.echo())
	if now := s.processIDs(); !slices.Equal(now, instances) {
		t.Errorf("the instances were the processes %v, and are %v", instances, now)
	}

	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		var orphan int
		out, code = interrupt(func(successor int) {
			orphan = successor
			n.signal(sig)
		})
		if code == 0 {
			t.Errorf("after %s, the upgrade has succeeded: %s", sig, out)
		}
		n.gone()
		s.awaitExit(orphan)

		s.start(n)
		eventually(t, settleDeadline, "the next start", n.ready)
	}
}

// holderOf returns the process that has an exclusive lock on a file, or 0.
func holderOf(path string) int {
	var file syscall.Stat_t
	locks, err := os.ReadFile("/proc/locks")
	if err != nil || syscall.Stat(path, &file) != nil {
		return 0
	}

	for line := range strings.Lines(string(locks)) {
		if f := strings.Fields(line); len(f) > 5 && f[3] == "WRITE" && strings.HasSuffix(f[5], fmt.Sprint(":", file.Ino)) {
			pid, _ := strconv.Atoi(f[4])
			return pid
		}
	}
	return 0
}
