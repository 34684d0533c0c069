//go:build linux

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestDurableKeysOfAProcess turns durable keys on for a group whose instance runs already.
func TestDurableKeysOfAProcess(t *testing.T) {
	t.Parallel()
	inCI(t)
	c := startCounters(t, 1)
	c.deploy("counter", c.template, 1, "")
	c.run("group", "update", "counter", "--shard-key", "path:2", "--durable")
	c.run("rollout", "status", "counter", "--watch")
	c.checkProtocol()
}

// TestATokenThatAnotherProgramCollectsIsRevoked listens on the port for durable keys while the agent is dead.
func TestATokenThatAnotherProgramCollectsIsRevoked(t *testing.T) {
	t.Parallel()
	inCI(t)
	c := startCounters(t, 1)
	c.deploy("counter", c.template, 1, durableRoute)
	c.want("POST", "a", counted{Count: 1})
	n, owner := c.nodes[0], c.instances("counter")[0]
	keysPort := net.JoinHostPort(n.ip, "7707")
	statusOf := func(url, header, value string) int {
		req, err := http.NewRequestWithContext(t.Context(), "POST", url, nil)
		must(t, err)
		req.Close = true
		req.Header.Set(header, value)
		resp, err := http.DefaultClient.Do(req)
		must(t, err)
		must(t, resp.Body.Close())
		return resp.StatusCode
	}

	n.kill()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", keysPort)
	must(t, err)
	collected := make(chan string, 1)
	other := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { collected <- r.Header.Get("Authorization") })}
	go func() { _ = other.Serve(listener) }()
	statusOf("http://"+owner.Address+"/count/a", "Paceline-Shard-State", "/1/k-a")
	must(t, other.Close())
	if len(collected) == 0 {
		t.Fatal("the owner has not sent its token")
	}

	c.start(n)
	eventually(t, 4*settleDeadline, n.name+" is ready", n.ready)
	c.want("GET", "a", counted{Count: 1})
	if status := statusOf("http://"+keysPort+"/service/count/a", "Authorization", <-collected); status != http.StatusUnauthorized {
		t.Errorf("a call with the collected token gets %d", status)
	}
	c.want("POST", "a", counted{Count: 2})
}

// The owners would keep sending their tokens to the old port.
func TestAnUpgradeInPlaceKeepsThePortOfDurableKeys(t *testing.T) {
	t.Parallel()
	inCI(t)
	c := startCounters(t, 1)
	c.deploy("counter", c.template, 1, durableRoute)
	n := c.nodes[0]

	c.write(n.name+"/agent.yaml", "keys-port: 7717")
	c.reinstall(n)
	c.refuses(n, 5, "another --keys-port")
	c.want("POST", "a", counted{Count: 1})
}

// TestDurableKeysOfContainers has an owner on the default bridge, and then one in a project.
func TestDurableKeysOfContainers(t *testing.T) {
	full(t)
	tier.RequireProgram(t, python)
	image, clearUpAfter := pythonImage(t)
	c := &counters{installation: &installation{t: t, files: t.TempDir()}}
	c.fleet = running(t, 1, "--docker", "--docker-allow-image", image, "--profile", "wan", "--keys-port", freePort(t))
	clearUpAfter(c.nodes[0])
	c.reachesNewestLevel()

	for _, project := range []string{"", "shop"} {
		c.run("apply", "--wait=5m", "-f", c.write("counter.yaml", fmt.Sprintf(`
{kind: template, name: counter, image: %s, command: %s, args: [/durableowner.py], networking: {containerPort: 8000}, %s}
---
{kind: group, name: shop-counter, template: counter, project: %q, minSize: 1, maxSize: 1, update: {bake: 1s}, service: {%s}}
`, image, python, patientCheck, project, durableRoute)))
		c.checkProtocol()

		c.run("group", "delete", "shop-counter", "--wait=2m")
		c.run("keyspace", "delete", "shop-counter-data", "--yes")
	}
}

// TestDurableKeysThroughRestarts stops each agent gracefully, while clients of the other two count.
func TestDurableKeysThroughRestarts(t *testing.T) {
	full(t)
	c := startCounters(t, 3)
	restart := func(n *node) {
		end := c.beginCounting(c.others(n))
		n.term()
		c.start(n)
		eventually(t, 4*settleDeadline, n.name+" is ready", n.ready)
		c.awaitCounts()
		end()
		c.settled("counter-data", len(c.nodes))
	}

	c.deploy("counter", c.template, 1, durableRoute)
	c.settled("counter-data", len(c.nodes))
	only := c.instances("counter")[0].Node
	restart(c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n.name == only })])

	c.deploy("counter", c.template, 3, durableRoute)
	for _, n := range c.nodes {
		restart(n)
	}
}

// TestDurableKeysThroughUpgradesInPlace upgrades each node, while clients of all nodes count.
func TestDurableKeysThroughUpgradesInPlace(t *testing.T) {
	full(t)
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			c := startCounters(t, size)
			c.deploy("counter", c.template, size, durableRoute)
			c.settled("counter-data", len(c.nodes))

			owners := c.instances("counter")
			end := c.beginCounting(c.nodes)
			for _, n := range c.nodes {
				c.upgrade(n)
				c.awaitCounts()
			}
			end()

			for _, i := range c.instances("counter") {
				if !slices.ContainsFunc(owners, func(old fsm.Instance) bool { return old.ID == i.ID }) {
					t.Errorf("instance %s has replaced an owner", i.ID)
				}
			}
		})
	}
}

const (
	durableRoute = "routeByShard: {key: 'path:2', durable: true}"
	patientCheck = "healthCheck: {type: tcp, timeout: 10s, grace: 5m}"
	ownerProgram = "testdata/durableowner.py"
)

// counters is an installation whose group "counter" runs ownerProgram.
type counters struct {
	*installation
	template string
	// omitsCalls is for a group that may have turns, which cannot call another key.
	omitsCalls bool

	rounds int
	counts [8]atomic.Int64 // the acknowledged requests of each client in this round
}

// counted is a response of ownerProgram.
type counted struct{ Count, Alarms int64 }

func startCounters(t *testing.T, nodes int) *counters {
	tier.RequireProgram(t, python)
	c := &counters{installation: install(t, nodes)}
	c.reachesNewestLevel()
	program := c.write("programs/durableowner.py", "#!"+python+"\n"+c.read(ownerProgram))
	c.template = "command: " + program + ", " + patientCheck
	return c
}

// pythonImage builds an image with the machine's Python and ownerProgram.
func pythonImage(t *testing.T) (image string, clearUpAfter func(*node)) {
	image, clearUpAfter = imageWith(t, "python3")
	library := strings.TrimSpace(outputOf(t, python, "-c", "import os; print(os.path.dirname(os.__file__))"))
	program, err := filepath.Abs(ownerProgram)
	must(t, err)

	outputOf(t, "sh", "-ec", `base=$(docker image inspect -f '{{.Id}}' $0)
		tar -ch --exclude test --exclude 'config-*' $1 $(ldd $1 | grep -o '/[^ ]*\.so[^ ]*') $2 -C $3 $4 | docker import - $0
		docker rmi $base`, image, python, library, filepath.Dir(program), filepath.Base(program))
	return image, clearUpAfter
}

func freePort(t *testing.T) string {
	_, port, _ := strings.Cut(harness.FreeAddr(t), ":")
	return port
}

// count sends a request to a key through a node's proxy.
func (c *counters) count(n *node, method, target string) (got counted, err error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+n.traffic()+"/count/"+target, nil)
	if err != nil {
		return got, err
	}
	req.Close = true
	req.Header.Set("Paceline-Shard-Alarm", "1") // which must not reach the owner

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return got, err
	}
	body, err := readAll(resp.Body, nil)
	if err != nil || resp.StatusCode != http.StatusOK {
		return got, fmt.Errorf("%s %s at %s: status %d: %s (%v)", method, target, n.name, resp.StatusCode, body, err)
	}
	return got, json.Unmarshal(body, &got)
}

func (c *counters) want(method, target string, want counted) {
	c.t.Helper()
	if got, err := c.count(c.nodes[0], method, target); err != nil || got != want {
		c.t.Fatalf("%s %s: got %+v, want %+v: %v", method, target, got, want, err)
	}
}

// checkProtocol reads, writes, calls another key, and waits for an alarm.
func (c *counters) checkProtocol() {
	c.t.Helper()
	c.want("GET", "a", counted{})
	c.want("POST", "a", counted{Count: 1})
	c.want("POST", "a%2Fb%FF?alarm=0.1", counted{Count: 1})
	c.want("POST", "b?call=a", counted{Count: 2})
	c.want("GET", "b", counted{})

	eventually(c.t, 2*settleDeadline, "the alarm", func() error {
		got, err := c.count(c.nodes[0], "GET", "a%2Fb%FF")
		if err == nil && (got.Alarms == 0 || got.Count != 1) {
			return fmt.Errorf("the key has %+v", got)
		}
		return err
	})
}

// beginCounting starts clients that each count a key of their own: directly, slowly, or through a call. Each request must
// succeed, and count once.
func (c *counters) beginCounting(nodes []*node) (end func()) {
	c.rounds++
	ctx, cancel := context.WithCancel(c.t.Context())
	var clients sync.WaitGroup
	for k := range c.counts {
		key := fmt.Sprintf("%d-%d", c.rounds, k)
		target := []string{key, key, key + "?sleep=1.5", "caller-" + key + "?call=" + key}[k%4]
		if c.omitsCalls && strings.Contains(target, "?call=") {
			target = key
		}
		c.counts[k].Store(0)

		clients.Go(func() {
			for turn := k; async.Sleep(ctx, requestPause); turn++ {
				got, err := c.count(nodes[turn%len(nodes)], "POST", target)
				if want := c.counts[k].Add(1); err != nil || got.Count != want {
					c.t.Errorf("%s: key %s has %d, want %d: %v", time.Now().Format("15:04:05.000"), key, got.Count, want, err)
					return
				}
			}
		})
	}

	end = func() {
		cancel()
		clients.Wait()
	}
	c.t.Cleanup(end)
	c.awaitCounts()
	return end
}

// awaitCounts waits until each client has had two more responses.
func (c *counters) awaitCounts() {
	c.t.Helper()
	for k := range c.counts {
		want := c.counts[k].Load() + 2
		eventually(c.t, 4*settleDeadline, "a client's requests", func() error {
			if got := c.counts[k].Load(); got < want && !c.t.Failed() {
				return fmt.Errorf("it has %d of %d", got, want)
			}
			return nil
		})
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
}

// TestTheKeysPortServesAServiceOrDurableKeys gives the port to a service, and then to durable keys.
func TestTheKeysPortServesAServiceOrDurableKeys(t *testing.T) {
	t.Parallel()
	inCI(t)
	c := startCounters(t, 1)
	c.deploy("web", c.streamTemplate(), 1, "listeners: [{port: 7707}]")
	isListening := func() error {
		conn, err := net.Dial("tcp", net.JoinHostPort(c.nodes[0].ip, "7707"))
		if err != nil {
			return err
		}
		return conn.Close()
	}
	eventually(t, settleDeadline, "the service's listener", isListening)

	c.run("group", "delete", "web", "--wait=1m")
	c.deploy("counter", c.template, 1, durableRoute)
	c.want("POST", "a", counted{Count: 1})
	out, code := paceline(t.Context(), "--endpoint", c.nodes[0].api(), "apply", "-f", filepath.Join(c.files, "web.yaml"))
	if code != 5 || !strings.Contains(out, "uses it for durable keys") {
		t.Errorf("a service on the port of durable keys: exit code %d: %s", code, out)
	}

	// The former owner still runs, so its node holds the port, also after a restart.
	c.run("group", "update", "counter", "--durable=false")
	c.run("keyspace", "delete", "counter-data", "--yes")
	c.nodes[0].term()
	c.nodes[0].start()
	eventually(t, settleDeadline, "the listener for the former owner", isListening)
}
