//go:build linux

package apps_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// standIns starts a machine's other programs: a listener in place of SSH, the payment provider, and a copy of the
// checkout that runs as the instances' user on 0.0.0.0 without a secret, so that only the firewall protects it.
const standIns = `cp -rT checkout /opt/checkout; chmod -R a+rX /opt; mkdir -p /opt/empty
	python3 -m http.server --directory /opt/empty 22 >/dev/null 2>&1 </dev/null &
	python3 checkout/payments.py >>"$HOSTNAME-payments.log" 2>&1 </dev/null &
	PACELINE_ADDRESS=0.0.0.0 PORT=9000 setpriv --reuid paceline python3 /opt/checkout/python/checkout.py >/dev/null 2>&1 </dev/null &
	for port in 22 9000 9100; do curl -s -o /dev/null --retry 60 --retry-delay 1 --retry-connrefused 127.0.0.1:$port; done`

// publicCluster is three hosts that have only public addresses. Their switch is the outsider, a fourth machine.
type publicCluster struct {
	hosts    *hosts
	machines []*publicMachine
	set      *replicatedSet
}

type publicMachine struct {
	*host
	public, private string
	next            *publicMachine // in a ring
}

// TestPrivateNetwork runs applications on public machines whose only firewall is that of `paceline network setup`.
func TestPrivateNetwork(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipUnlessSelected(t, "private")
	for _, program := range []string{"nft", "wg-quick", "wireguard-go", "tcpdump", "openssl", "/usr/bin/python3"} {
		tier.RequireProgram(t, program)
	}

	h := startHosts(interruptible(t), t)
	h.needImages(t, "tools", "postgres", "redis")
	c := &publicCluster{hosts: h, set: &replicatedSet{setRecipe: sentinelRecipe, hosts: h, desk: h.workstation()}}
	g := readGuide(t, h)
	phase := func(name string, run func(*testing.T)) { c.set.phase(t, name, run) }

	phase("network", c.setUpNetwork)
	startPublicNodes(t, g)
	phase("deploy", func(t *testing.T) { c.deploy(t, g) })
	phase("capture", func(t *testing.T) { c.checkCapture(t, "first", shopQuery) })
	phase("probe", c.checkProbe)

	// Replaced web servers may share the database's machine, so the shop's query need not enter the tunnel again.
	phase("reboot", c.reboot)
	phase("capture after the reboot", func(t *testing.T) { c.checkCapture(t, "second") })
	phase("probe after the reboot", c.checkProbe)
	phase("probe without the table", c.checkProbeWithoutTable)
}

// setUpNetwork moves the hosts to public addresses, and runs each command that setup prints on the next one.
func (c *publicCluster) setUpNetwork(t *testing.T) {
	must(t, os.CopyFS(filepath.Join(c.hosts.dir, "checkout"), os.DirFS("../../examples/checkout")))
	c.hosts.onSwitch(t, "ip address add "+outsiderAddress+"/24 dev br0")

	command := "sudo paceline network setup"
	for k, h := range c.hosts.all {
		m := &publicMachine{host: h, public: fmt.Sprintf("203.0.113.%d", k+1)}
		m.run(t, fmt.Sprintf("ip address del %s/24 dev eth0; ip address add %s/24 dev eth0; mkdir -p /run/systemd/system", m.ip, m.public))
		c.machines = append(c.machines, m)
		command += " " + m.public
	}
	c.onEach(t, standIns)

	printed := regexp.MustCompile(`sudo paceline network setup .*`)
	for _, k := range []int{0, 1, 2, 0, 1} {
		command = printed.FindString(c.machines[k].run(t, command))
	}

	for k, m := range c.machines {
		c.await(t, "the handshakes of "+m.name, func() error {
			_, err := m.try(`wg show paceline0 latest-handshakes | awk '{ print } $2 > 0 { count++ } END { exit count != 2 }'`)
			return err
		})

		network, err := privatenet.Load(m.Path(""))
		if network == nil {
			t.Fatalf("%s has no network: %v", m.name, err)
		}
		m.private = network.PrivateAddress().String()
		m.next = c.machines[(k+1)%len(c.machines)]
		c.hosts.onSwitch(t, "ip route add "+m.private+" via "+m.public)
	}
}

// startPublicNodes starts the guide's nodes at their addresses in the network, also on a kernel without Landlock.
func startPublicNodes(t *testing.T, g *guide) {
	units, err := filepath.Abs("../../deploy/systemd")
	must(t, err)

	advertise := regexp.MustCompile(`PACELINE_ADVERTISE=.*`)
	g.startNodes(t, func(script string) string {
		script = strings.Replace(script, "/usr/share/paceline", units, 1)
		return advertise.ReplaceAllLiteralString(script, "PACELINE_ADVERTISE=auto\nPACELINE_ALLOW_UNCONFINED=true")
	})
}

// deploy starts all applications at once. The guide's shop gets no HTTPS, because the hosts cannot reach a CA.
func (c *publicCluster) deploy(t *testing.T, g *guide) {
	dir := filepath.Join(c.hosts.dir, "shop")
	file := strings.Replace(g.file, "  web:\n", "  web:\n    x-paceline: {hosts: [shop.example.com], port: 8000}\n", 1)
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "compose", "guide"))))
	must(t, os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(file), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, ".env"), []byte(g.variables), 0o600))
	c.onEach(t, "docker tag official/postgres postgres:17")
	c.set.copyRecipe(t)

	scripts := []string{
		`flags='--shard-key path:2 --turns --check-http /healthz --check-timeout 30s --check-grace 3m --bake 1s'
		paceline deploy billing checkout/python --command billing.py --path-prefix /customers --handles groups --senders checkout $flags
		paceline deploy checkout checkout/python --command checkout.py --path-prefix /orders --handles tasks $flags`,
		"paceline new chat --example chat --lang python; paceline deploy ./chat",
		"cd shop; sudo paceline apply -f compose.yaml --wait",
		"cd " + c.set.dir() + "\n" + pageBlock(t, c.set.heading),
	}
	must(t, inParallel(scripts, func(script string) error {
		_, err := c.hosts.workstation().try(script)
		return err
	}))
}

// reboot cuts the power of all machines. They boot together, because a node is ready only with a quorum.
func (c *publicCluster) reboot(t *testing.T) {
	must(t, inParallel(c.machines, func(m *publicMachine) error { return m.PowerOff(c.hosts.ctx) }))
	must(t, inParallel(c.machines, func(m *publicMachine) error { return m.Boot(c.hosts.ctx) }))
	c.onEach(t, standIns)
}

func (c *publicCluster) onEach(t *testing.T, script string) {
	t.Helper()
	must(t, inParallel(c.machines, func(m *publicMachine) error {
		_, err := m.try(script)
		return err
	}))
}

func (c *publicCluster) await(t *testing.T, what string, check func() error) {
	t.Helper()
	began := time.Now()
	c.set.await(t, what, check)
	t.Logf("waited %s for %s", time.Since(began).Round(time.Second), what)
}

// inParallel calls do for all items at once, and returns all errors.
func inParallel[T any](items []T, do func(T) error) error {
	errs := make([]error, len(items))
	var calls sync.WaitGroup
	for k, item := range items {
		calls.Go(func() { errs[k] = do(item) })
	}

	calls.Wait()
	return errors.Join(errs...)
}
