//go:build linux

package apps_test

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// publicHost is the host of the only public service.
const publicHost = "shop.test"

// private is a cluster with two internal services on n1, and their clients on n2 and n3.
//
//	n1  api (Node.js, HTTP), db (Redis, TCP), and the public service shop
//	n2  the process, and a container on the default bridge
//	n3  a container on the same bridge, where only one node can listen, and one on a network of its own
type private struct {
	*cluster
	neighbor *neighbor
	engine   *engine // nil without Docker
	script   string  // of the clients; it has the same path in the image
	apiPort  int
	dbPort   int
	clients  []string // their groups
}

func TestPrivateServices(t *testing.T) {
	skipUnlessSelected(t, "private")
	if os.Geteuid() != 0 {
		t.Skip("needs root, for a network namespace")
	}

	p := startPrivate(t)
	p.deployServices()
	p.deployClients()
	p.awaitCalls("ok api-v1 db-v1")

	p.together("deploy api --env VERSION=v2", "deploy db "+p.redisArgs("v2"), "run process -- /usr/bin/bash "+p.script+" once")
	p.awaitOnlyVersion(2, "api", "db")
	p.awaitCalls("ok api-v2 db-v2")
	p.checkNoCallFailed()

	p.checkPublicListeners()
	p.checkInternalPorts()
	p.checkUnlinkedAreRefused()

	// Calls fail while their node is down. Its next process must open the bridges for the containers that it adopts.
	before := p.clientInstances()
	for _, n := range p.nodes[1:] {
		p.restartNode(n)
		p.awaitCalls("ok api-v2 db-v2")
	}
	if after := p.clientInstances(); !slices.Equal(before, after) {
		t.Errorf("the clients %v were replaced by %v after the restarts", before, after) // a launch would open the bridges too
	}
	p.checkNoPortProblems()

	if p.engine == nil {
		t.Skip("processes have passed; containers need a Docker engine")
	}
}

func startPrivate(t *testing.T) *private {
	c := newCluster(interruptible(t), t)
	port := harness.PortBase(t) // another run may share the default bridge
	p := &private{cluster: c, neighbor: startNeighbor(c), script: filepath.Join(c.dir, "client.sh"), apiPort: port, dbPort: port + 1}

	script, err := os.ReadFile("testdata/links_client.sh")
	must(t, err)
	must(t, os.WriteFile(p.script, script, 0o644))
	p.engine = prepareEngine(c, "/usr/bin/bash", "/usr/bin/curl", "/usr/bin/redis-cli", "/usr/bin/sleep", p.script)

	for i, n := range c.nodes {
		public := p.neighbor.addressOf(i)
		n.flags = []string{
			"--traffic-addr", public + ":7780", "--http-addr", public + ":7781", "--https-addr", public + ":7743", "--internal-addr", n.ip,
			"--label", "name=" + n.name, "--allow", "/usr/bin/bash", "--allow", "/usr/bin/redis-server", "--shutdown-delay", "0s",
		}
		if p.engine != nil && i > 0 {
			n.flags = append(n.flags, "--docker", "--docker-allow-image", p.engine.name, "--docker-allow-network", p.engine.name)
		}
	}

	c.startNodes()
	return p
}

// together runs commands of the CLI at the same time.
func (p *private) together(commands ...string) {
	p.t.Helper()
	results := make(chan error)
	for _, command := range commands {
		go func() {
			_, err := p.shell("paceline " + command)
			results <- err
		}()
	}

	var err error
	for range commands {
		err = errors.Join(err, <-results)
	}
	must(p.t, err)
}

// redisArgs configure Redis. The name of its file tells the clients which version has responded.
func (p *private) redisArgs(version string) string {
	args := []string{"--bind", p.nodes[0].ip, "--port", "'$PORT'", "--protected-mode", "no", "--dbfilename", "db-" + version}
	return "--arg=" + strings.Join(args, " --arg=")
}

func (p *private) deployServices() {
	// The site has its own certificate, so no CA is involved.
	p.sh(fmt.Sprintf(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=%s -addext subjectAltName=DNS:%[1]s -keyout key.pem -out cert.pem
		cat cert.pem key.pem | paceline secret set shop-tls`, publicHost))

	const node = `--node-label name=n1 --check-http / --command /usr/bin/node --arg=-e ` +
		`--arg 'const e = process.env; http.createServer((_, r) => r.end(e.PACELINE_GROUP + "-" + e.VERSION)).listen(e.PORT, e.PACELINE_ADDRESS)'`
	p.together(
		fmt.Sprintf("deploy api --internal=%d --env VERSION=v1 %s", p.apiPort, node),
		fmt.Sprintf("deploy db --internal=%d/tcp --node-label name=n1 --check tcp --command /usr/bin/redis-server %s", p.dbPort, p.redisArgs("v1")),
		fmt.Sprintf("deploy shop --host %s --https-secret shop-tls --allow-http --env VERSION=v1 %s", publicHost, node),
	)
}

// deployClients succeeds only if run-first commands and exec checks reach the links too.
func (p *private) deployClients() {
	const flags = "--link api --link db --no-service --command /usr/bin/bash --arg %s --arg loop --run-first '/usr/bin/bash %[1]s once' " +
		"--check exec --check-command /usr/bin/bash --check-command %[1]s --check-command once"

	var commands []string
	add := func(group, node, more string) {
		p.clients = append(p.clients, group)
		commands = append(commands, fmt.Sprintf("deploy %s --node-label name=%s %s %s", group, node, fmt.Sprintf(flags, p.script), more))
	}

	add("process", "n2", "")
	if p.engine != nil {
		add("bridged", "n2", "--image "+p.engine.name)
		add("sibling", "n3", "--image "+p.engine.name)
		add("networked", "n3", "--image "+p.engine.name+" --security-group "+p.engine.name)
	}
	p.together(commands...)
}

func (p *private) instancesOf(group string) []fsm.Instance {
	var list *client.List[fsm.Instance]
	p.eventually("the instances of "+group, func() (err error) {
		list, err = p.api.GroupInstances(p.ctx, group, client.WithConsistency(client.Strong))
		return err
	})
	return list.Items
}

// clientInstances returns the IDs of the clients that run.
func (p *private) clientInstances() (ids []string) {
	for _, group := range p.clients {
		for _, i := range p.instancesOf(group) {
			if i.State == fsm.Running {
				ids = append(ids, i.ID)
			}
		}
	}
	return ids
}

// awaitOnlyVersion waits until the instances of other versions have ended.
func (p *private) awaitOnlyVersion(version int, groups ...string) {
	isOld := func(i fsm.Instance) bool { return i.Version != version && !i.State.Terminal() }
	for _, group := range groups {
		p.eventually("the old instances of "+group+" to end", func() error {
			if slices.ContainsFunc(p.instancesOf(group), isOld) {
				return errors.New("one remains")
			}
			return nil
		})
	}
}

// calls returns the log of a group's instances, which has a line for each pair of calls.
func (p *private) calls(group string) string {
	var all strings.Builder
	for _, i := range p.instancesOf(group) {
		if i.Incarnation == 0 { // it has not started
			continue
		}

		p.eventually("the log of "+i.ID, func() error {
			log, err := p.api.InstanceLogs(p.ctx, i.ID, client.LogOptions{Tail: maxLogLines})
			if err != nil {
				return err
			}
			defer log.Close() //nolint:errcheck // only read

			text, err := io.ReadAll(log)
			if err == nil {
				all.Write(text)
			}
			return err
		})
	}
	return all.String()
}

// awaitCalls waits until each client has logged a result for calls that began after now.
func (p *private) awaitCalls(result string) {
	before := map[string]int{}
	for _, group := range p.clients {
		before[group] = strings.Count(p.calls(group), result)
	}

	for _, group := range p.clients {
		p.eventually(fmt.Sprintf("%q from %s", result, group), func() error {
			log := p.calls(group)
			if strings.Count(log, result) < before[group]+2 {
				return errors.New(harness.LastLines(log, 5))
			}
			return nil
		})
	}
}

func (p *private) checkNoCallFailed() {
	for _, group := range p.clients {
		lines := strings.Split(strings.TrimSpace(p.calls(group)), "\n")
		failed := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return strings.HasPrefix(line, "ok ") })

		p.t.Logf("%s: %d calls of each service, %d failed; the last: %s", group, len(lines), len(failed), lines[len(lines)-1])
		if len(failed) > 0 {
			p.t.Errorf("%s: %q", group, failed[:min(len(failed), 5)])
		}
	}

	for _, group := range append([]string{"api", "db"}, p.clients...) {
		for _, i := range p.instancesOf(group) {
			if i.State == fsm.Failed {
				p.t.Errorf("%s: an instance failed: %s", group, i.Reason)
			}
		}
	}
}

// checkPublicListeners asks the shared, HTTP and HTTPS listeners of each node for the internal services.
func (p *private) checkPublicListeners() {
	for i, n := range p.nodes {
		address := p.neighbor.addressOf(i)
		overTLS := func(serverName string) []string {
			return []string{"--resolve", serverName + ":7743:" + address, "https://" + serverName + ":7743/"}
		}
		trusting := append([]string{"--cacert", filepath.Join(p.dir, "cert.pem")}, overTLS(publicHost)...)
		hosts := []string{"api", "db", "", "localhost", fmt.Sprint("api:", p.apiPort), fmt.Sprint(n.ip, ":", p.apiPort), fmt.Sprint(n.ip, ":", p.dbPort)}

		for _, listener := range [][]string{{"http://" + address + ":7780/"}, {"http://" + address + ":7781/"}, trusting} {
			ask := func(host string) string {
				out, _ := p.neighbor.curl(append([]string{"-H", "Host: " + cmp.Or(host, address)}, listener...)...)
				return out
			}

			p.eventually(fmt.Sprintf("the public service at %v", listener), func() error {
				if out := ask(publicHost); out != "shop-v1 status=200" {
					return errors.New(out)
				}
				return nil
			})

			for _, host := range hosts {
				if out := ask(host); !strings.HasSuffix(out, " status=404") {
					p.t.Errorf("%s, Host %q at %v: want 404, got %s", n.name, host, listener, out)
				}
			}
		}

		out, _ := p.neighbor.curl(append(overTLS("api"), "--insecure")...)
		if !strings.Contains(out, "unrecognized name") {
			p.t.Errorf("%s, TLS server name api: want a failed handshake, got %s", n.name, out)
		}
	}
}

// checkInternalPorts connects to the internal ports at the machine's addresses, and at those of the bridges.
func (p *private) checkInternalPorts() {
	var addresses []string
	for i := range p.nodes {
		addresses = append(addresses, p.neighbor.addressOf(i))
	}

	for _, group := range p.clients[1:] { // the containers have just used their gateways
		_, gateway, _ := strings.Cut(harness.LastLines(p.calls(group), 1), " at ")
		if !slices.Contains(addresses, gateway) {
			addresses = append(addresses, gateway)
			p.checkReachable(gateway)
		}
	}

	for _, address := range addresses {
		for _, port := range []int{p.apiPort, p.dbPort} {
			out, status := p.neighbor.curl("http://" + net.JoinHostPort(address, strconv.Itoa(port)))
			if status != curlRefused {
				p.t.Errorf("%s port %d: want a refused connection, got %s", address, port, out)
			}
		}
	}
}

// checkUnlinkedAreRefused starts programs without a link, which try to empty the database as soon as they run.
func (p *private) checkUnlinkedAreRefused() {
	redis := fmt.Sprintf("redis-cli -e -h %s -p %d ", p.nodes[0].ip, p.dbPort)
	p.sh(redis + "mset session:1 anna order:1 paid")

	check := func(group, node, host, flags string) {
		script := fmt.Sprintf("redis-cli -h %s -p %d flushdb; curl -sS http://%[1]s:%[3]d/; echo; exec sleep 1200", host, p.dbPort, p.apiPort)
		p.sh(fmt.Sprintf("paceline deploy %s --node-label name=%s --no-service --check none --bake 100ms --command /usr/bin/bash --arg=-c --arg '%s' %s",
			group, node, script, flags))

		p.eventually("the refusal of "+group, func() error {
			status := p.sh("paceline status -o json || true")
			log := p.calls(group)
			if !strings.Contains(log, "group "+group+" has no link") || !strings.Contains(status, "group "+group+" connected to the internal service") {
				return errors.New(log + status)
			}
			return nil
		})
		if keys := strings.TrimSpace(p.sh(redis + "dbsize")); keys != "2" {
			p.t.Errorf("after the start of %s, the database has %s keys", group, keys)
		}
	}

	check("blog", "n1", p.nodes[0].ip, "")
	check("wiki", "n2", p.nodes[0].ip, "") // at the address of another node of its machine
	if p.engine != nil {
		_, gateway, _ := strings.Cut(harness.LastLines(p.calls("bridged"), 1), " at ")
		check("forum", "n2", gateway, "--image "+p.engine.name)
	}
}

// checkReachable gives the neighbor a route to a bridge's address, and proves it with an ordinary listener there.
func (p *private) checkReachable(gateway string) {
	l, err := net.Listen("tcp", gateway+":0") // it fails unless the address is this machine's
	must(p.t, err)

	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.NotFoundHandler()}}
	server.Start()
	defer server.Close()

	p.neighbor.routeTo(gateway)
	if out, status := p.neighbor.curl(server.URL); status != 0 {
		p.t.Fatalf("the neighbor cannot reach %s, so a refusal there proves nothing: %s", gateway, out)
	}
}

// checkNoPortProblems expects no complaint from the node whose sibling has the ports on the default bridge.
func (p *private) checkNoPortProblems() {
	p.eventually("a status without closed ports", func() error {
		out, err := p.shell("paceline status -o json || true; paceline group status api -o json; paceline node list -o json")
		if err == nil && strings.Contains(out, "already in use") {
			return errors.New(out)
		}
		return err
	})
}
