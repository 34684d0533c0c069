//go:build linux

package apps_test

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/privatenet"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/release"
)

// installByHand is docs/install.md's installation of the unit, with the node as root.
const installByHand = `useradd --system --home-dir /var/lib/paceline --shell /usr/sbin/nologin paceline
	install -m 644 systemd/paceline.service /etc/systemd/system/
	install -D -m 644 systemd/root.conf /etc/systemd/system/paceline.service.d/root.conf
	install -D -m 644 systemd/paceline.tmpfiles /etc/tmpfiles.d/paceline.conf
	systemd-tmpfiles --create paceline.conf
	install -D -m 600 /dev/stdin /etc/paceline/paceline.env <<-END
	PACELINE_DOCKER=true
	PACELINE_TRUST_DEPLOYERS=true
	PACELINE_ALLOW_PUBLIC_INSTANCES=true
	PACELINE_HTTP_ADDR=:80
	PACELINE_SHUTDOWN_DELAY=3s
	PACELINE_PROFILE=wan
	END`

// movedGroups are processes, containers and a program with durable keys. Each has the host NAME.example.com.
var movedGroups = []string{"web", "box", "cart"}

var movedRequests = []string{
	"GET http://web.example.com/whoami",
	"GET http://box.example.com/whoami",
	`POST http://cart.example.com/carts/anna/items {"name": "tea"}`,
}

// movingCluster runs the latest release on three servers with public addresses.
type movingCluster struct {
	*provider
	nodes []*server
}

// TestMoveToPrivateNetwork moves a running cluster from public addresses to a private network, and then upgrades it, with the real systemd.
func TestMoveToPrivateNetwork(t *testing.T) {
	skipUnlessSelected(t, "private")
	c := &movingCluster{provider: startProvider(t)}
	c.nodes = c.rent(t, "n1", "n2", "n3")

	stage(t, "install", c.install)
	stage(t, "deploy", c.deploy)
	stage(t, "setup", c.loaded(c.setUpNetwork))
	stage(t, "restarts", c.loaded(c.restartNodes))
	stage(t, "group restarts", c.loaded(c.restartGroups))
	stage(t, "upgrade", c.loaded(c.upgrade))
	stage(t, "check", c.check)
	stage(t, "reboot", c.reboot)
	stage(t, "check after the reboot", c.check)
	stage(t, "nftables.service", c.flushRuleset)
}

// loaded adds requests to a step. They come through a balancer, and each server is the first choice of one visitor.
func (c *movingCluster) loaded(step func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) {
		var visitors []*http.Client
		for k := range c.nodes {
			visitors = append(visitors, newVisitor(c.balance(slices.Concat(c.nodes[k:], c.nodes[:k]))))
		}
		underLoad(t, visitors, movedRequests, func() { step(t) })
	}
}

func (c *movingCluster) install(t *testing.T) {
	old := release.Latest()
	source, err := old.Source(c.ctx)
	if errors.Is(err, release.ErrNoHistory) {
		t.Skip(err)
	}
	must(t, err)
	binary, err := old.Binary(c.ctx)
	must(t, err)

	for _, m := range c.nodes {
		must(t, m.Upload(binary, "/usr/local/bin/paceline", 0o755))
		must(t, m.Upload(c.binary, "/root/paceline", 0o755))
		must(t, os.CopyFS(m.Path("/root/systemd"), os.DirFS(filepath.Join(source, "deploy", "systemd"))))
	}
	onAll(t, c.nodes, aptInstall+"docker.io python3 nftables wireguard-tools wireguard-go\n"+installByHand)

	c.nodes[0].run(t, `tar -c -C /usr/local/bin paceline | docker import --change 'CMD ["/paceline", "sample"]' - sample:1; docker save -o sample.tar sample:1`)
	for _, m := range c.nodes[1:] {
		must(t, m.Upload(c.nodes[0].Path("/root/sample.tar"), "/root/sample.tar", 0o600))
		m.run(t, "docker load -i sample.tar")
	}

	const start = `printf 'PACELINE_ADVERTISE=%%s\nPACELINE_JOIN=%%s\n' %s '%s' >>/etc/paceline/paceline.env; systemctl enable --now paceline`
	c.nodes[0].run(t, start, c.nodes[0].IP, "")
	invitation := regexp.MustCompile(`plj1-\S+`).FindString(c.nodes[0].run(t, "paceline node invite --uses 2"))
	for _, m := range c.nodes[1:] {
		m.run(t, start, m.IP, invitation)
	}
}

func (c *movingCluster) deploy(t *testing.T) {
	c.nodes[0].run(t, `flags='--check-http /healthz --check-timeout 30s --min 3 --bake 1s'
		paceline deploy web --command @sample --host web.example.com $flags
		paceline deploy box --image sample:1 --host box.example.com $flags
		paceline new cart --lang python
		sed -i 's/^service:.*/&\n  hosts: [cart.example.com]/' cart/paceline.yaml
		paceline deploy ./cart`)
	c.awaitServing(t)

	if len(c.openPorts(t, c.nodes[0])) == 0 {
		t.Error("without the network, the outsider reaches no port of a node or an instance, so the later checks show nothing")
	}
}

func (c *movingCluster) setUpNetwork(t *testing.T) {
	printed := regexp.MustCompile(`sudo paceline (network setup .*)`)
	command := "network setup 203.0.113.1 203.0.113.2 203.0.113.3"
	for _, k := range []int{0, 1, 2, 0, 1} {
		out := c.nodes[k].run(t, "sudo paceline %s", command)
		t.Log(out)
		command = printed.FindStringSubmatch(out)[1]
	}
	c.awaitHandshakes(t)
}

func (c *movingCluster) awaitHandshakes(t *testing.T) {
	for _, m := range c.nodes {
		m.await(t, `wg show paceline0 latest-handshakes | awk '{ print } $2 > 0 { count++ } END { exit count != 2 }'`)
	}
}

func (m *server) privateAddress(t *testing.T) string {
	network, err := privatenet.Load(m.Path(""))
	if network == nil {
		t.Fatalf("%s has no network: %v", m.Name, err)
	}
	return network.PrivateAddress().String()
}

func (c *movingCluster) restartNodes(t *testing.T) {
	for _, m := range c.nodes {
		m.run(t, `sed -i 's/^PACELINE_ADVERTISE=.*/PACELINE_ADVERTISE=%s\nPACELINE_PUBLIC_API=%s:7700/' /etc/paceline/paceline.env
			systemctl restart paceline`, m.privateAddress(t), m.IP)
		m.await(t, "paceline health --ready; paceline status --check")
	}
}

func (c *movingCluster) restartGroups(t *testing.T) {
	for _, group := range movedGroups {
		c.nodes[0].run(t, "paceline group restart %s", group)
	}
}

func (c *movingCluster) upgrade(t *testing.T) {
	for _, m := range c.nodes {
		m.run(t, "install paceline /usr/local/bin/paceline; paceline upgrade; paceline status")
	}
	c.nodes[0].await(t, "paceline cluster status | grep -i 'level.* %d'", fsm.NewestLevel)
}

// reboot restarts one server in order, and then cuts the power of all.
func (c *movingCluster) reboot(t *testing.T) {
	must(t, c.nodes[0].Reboot(c.ctx))
	c.check(t)

	must(t, inParallel(c.nodes, func(m *server) error { return m.PowerOff(c.ctx) }))
	must(t, inParallel(c.nodes, func(m *server) error { return m.Boot(c.ctx) }))
}

// check requires a healthy cluster on the tunnel, whose machines are closed to the outsider.
func (c *movingCluster) check(t *testing.T) {
	c.awaitHandshakes(t)
	c.awaitServing(t)

	for _, m := range c.nodes {
		m.await(t, "paceline status --check")
		m.run(t, `systemctl is-active paceline-firewall wg-quick@paceline0; nft list table inet paceline >/dev/null
			if systemctl --failed --no-legend | grep .; then exit 1; fi
			if paceline instance list -o wide | grep ' running .* 203.0.113'; then exit 1; fi
			if ss -Htn state established '( dport = :7701 )' | grep 203.0.113; then exit 1; fi`)

		if open := c.openPorts(t, m); len(open) > 0 {
			t.Errorf("the outsider reaches the ports %v of %s", open, m.Name)
		}
	}
}

func (c *movingCluster) awaitServing(t *testing.T) {
	for _, m := range c.nodes {
		visitor := newVisitor(c.dial(m, "7780"))
		for _, request := range movedRequests {
			must(t, poll(c.ctx, 2*patience, func() error {
				_, err := visit(c.ctx, visitor, request)
				return err
			}))
		}
	}
}

// openPorts returns the TCP ports of a server that the switch reaches, besides those of SSH, the proxy and the API.
func (p *provider) openPorts(t *testing.T, m *server) []string {
	ports := strings.Fields(m.run(t, `ss -Htln | awk '{ sub(/.*:/, "", $4); print $4 }' | sort -u | grep -Evx '22|80|443|7700|7743|7780'`))

	open := make(chan string, len(ports))
	must(t, inParallel(ports, func(port string) error {
		conn, err := p.dial(m, port)(p.ctx)
		if err != nil {
			return nil
		}
		open <- port
		return conn.Close()
	}))

	close(open)
	var reached []string
	for port := range open {
		reached = append(reached, port)
	}
	return reached
}

// flushRuleset uses Debian's unit for the user's own rules, which begins and ends by deleting all tables.
func (c *movingCluster) flushRuleset(t *testing.T) {
	c.nodes[0].run(t, `node=$(systemctl show -p MainPID paceline)
		for verb in start reload stop; do systemctl $verb nftables; nft list table inet paceline; done
		test "$node" = "$(systemctl show -p MainPID paceline)"`)
}
