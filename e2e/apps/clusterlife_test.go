//go:build linux

package apps_test

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/harness/nshost"
)

const (
	cartURL     = "https://cart.example.com/carts/"
	shopRequest = "GET https://shop.example.com/"
)

// rentedCluster is a cluster that its user manages only from the desk.
type rentedCluster struct {
	*provider
	desk  desk
	ca    *testCA
	nodes []*server
	// spare is added later, and staging becomes a cluster of its own.
	spare, staging *server
	page           *manualPage
}

// TestClusterOverSSH takes three empty servers to a site with HTTPS, and through the changes of its first month.
func TestClusterOverSSH(t *testing.T) {
	skipUnlessSelected(t, "cluster")
	c := &rentedCluster{provider: startProvider(t)} // which fetches Debian while there is a network
	if os.Getenv(isolatedVariable) == "" {
		rerunIsolated(t)
		return
	}

	c.startCA(t)
	c.page = readManualPage(t, firstMonthPage)
	servers := c.rent(t, "n1", "n2", "n3", "n4", "s1") // in the order of the page's addresses
	c.nodes, c.spare, c.staging = servers[:3], servers[3], servers[4]
	c.desk = c.newDesk(t)
	c.desk.run(t, "%s", aptInstall+"nftables; nft 'add table inet desk; add chain inet desk out { type filter hook output priority 0; tcp dport 7700 reject; }'")

	stage(t, "create", c.create)
	stage(t, "starter", c.deployStarter)
	stage(t, "Dockerfile", c.deployDockerfile)
	t.Run("exec and ui", c.lookInside)
	t.Run("CI", c.deployFromCI)
	stage(t, "staging", c.addStaging)
	t.Run("shell", c.openShell)
	t.Run("logs", c.readLogs)
	stage(t, "add", c.add)
	stage(t, "lose and remove", c.loseFirst)
	stage(t, "second deploy", c.deployAgain)
	stage(t, "remove a live server", c.replaceLive)
	stage(t, "upgrade and roll back", c.upgrade)
	stage(t, "reboot", c.reboot)
	c.page.wantAllTaken(t)
}

// startCA makes the test's process the servers' gateway, so that its CA and its name server are in their network.
func (c *rentedCluster) startCA(t *testing.T) {
	must(t, c.OnSwitch(c.ctx, fmt.Sprintf(`ip address flush dev br0; ip address add 203.0.113.253/24 dev br0
		ip link add ca master br0 up type veth peer name eth0 netns %[1]d
		nsenter -t %[1]d -n sh -ec 'ip address add %[2]s/24 dev eth0; ip link set eth0 up'`, os.Getpid(), nshost.Gateway)))

	place := caPlace{api: nshost.Gateway + ":443", dns: nshost.Gateway + ":53", httpPort: 80, httpsPort: 443}
	c.ca = startCAAt(&cluster{t: t, ctx: c.ctx, dir: c.dir}, place)
	c.ca.point("example.com", nshost.Gateway) // the name in its certificate
}

func (c *rentedCluster) create(t *testing.T) {
	c.desk.types(t, "paceline cluster create production "+c.desk.admit(t, c.nodes...))
	c.desk.wantCluster(t, "production", c.nodes)
	onAll(t, c.nodes, "docker info; python3 --version")
	c.trustCA(t, "production")
}

// trustCA makes a cluster order its certificates from the test's CA.
func (c *rentedCluster) trustCA(t *testing.T, cluster string) {
	for _, file := range []string{"directory-ca.pem", "eab.key"} {
		must(t, c.desk.Upload(c.dir+"/"+file, "/root/"+file, 0o600))
	}
	c.desk.types(t, "paceline certificate configure --cluster "+cluster+" --acme-email ops@example.com --acme-directory "+
		strings.Replace(c.ca.directory, nshost.Gateway, "example.com", 1)+" --acme-ca-file directory-ca.pem --acme-eab-key-id ops --acme-eab-key-file eab.key")
}

// pointAtNodes gives a host an address record for each node.
func (c *rentedCluster) pointAtNodes(host string) {
	c.ca.dns.DeleteDNSARecord(host)
	for _, m := range c.nodes {
		c.ca.dns.AddDNSARecord(host, []string{m.IP})
	}
}

// visitors returns a client for each node, which trusts only the test's CA and tries no other node.
func (c *rentedCluster) visitors() (all []*http.Client) {
	for _, m := range c.nodes {
		all = append(all, c.visitor(m))
	}
	return all
}

func (c *rentedCluster) visitor(m *server) *http.Client {
	visitor := newVisitor(c.dial(m, "443"))
	visitor.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: c.ca.roots}
	return visitor
}

// wantResponse sends a request once to each node.
func (c *rentedCluster) wantResponse(t *testing.T, request, want string) {
	t.Helper()
	for k, visitor := range c.visitors() {
		if got, err := visit(c.ctx, visitor, request); err != nil || !strings.Contains(got, want) {
			t.Errorf("%s at %s: got %q, %v; want %q", request, c.nodes[k].Name, got, err, want)
		}
	}
}

// deploy types the second of the two commands in a folder. Its last line must have the site's URL.
func (c *rentedCluster) deploy(t *testing.T, enterFolder, host string) {
	c.pointAtNodes(host)
	c.desk.types(t, enterFolder+"\npaceline deploy --host "+host+" | tee /root/output")
	c.desk.run(t, "tail -n 1 output | grep -F https://%s/", host)
}

// dockerfileFolder builds a base image from the desk's own Python and shell, and writes a project that knows nothing of Paceline.
const dockerfileFolder = `{ echo /bin/sh /usr/bin/python3 /usr/lib/python3.11; ldd /usr/bin/python3; } | grep -o '/[^ ]*' |
		tar -ch --exclude __pycache__ -T - 2>/dev/null | docker import - python:local
	mkdir shop; cd shop
	echo 'Welcome to the shop' >index.html
	cat >Dockerfile <<-END
	FROM python:local
	COPY index.html /srv/
	EXPOSE 8000
	CMD ["python3", "-m", "http.server", "--directory", "/srv", "8000"]
	END`

func (c *rentedCluster) deployDockerfile(t *testing.T) {
	c.desk.run(t, "%s", aptInstall+"docker.io python3; systemctl start docker")
	c.deploy(t, dockerfileFolder, "shop.example.com")
	c.wantResponse(t, shopRequest, "Welcome")
}

func (c *rentedCluster) deployStarter(t *testing.T) {
	c.deploy(t, `paceline new cart --lang python; cd cart; echo 'print("the cart has started")' >>handler.py`, "cart.example.com")
	c.wantResponse(t, "POST "+cartURL+`anna/items {"name": "tea"}`, "tea")

	for _, m := range c.nodes {
		if open := c.openPorts(t, m); len(open) > 0 {
			t.Errorf("the outsider reaches the ports %v of %s", open, m.Name)
		}
	}
}

// useUI signs in as the page does, and asks for the groups.
const useUI = `paceline ui --no-open --port 7799 >ui.log 2>&1 &
	trap "kill $!" EXIT
	curl -fsS -o /dev/null --retry 120 --retry-delay 1 --retry-connrefused 127.0.0.1:7799/ui/ 2>/dev/null
	key=$(sed -n 's/.*#login=//p' ui.log)
	session=$(curl -fsS -c cookies -X POST -H "Authorization: Bearer $key" 127.0.0.1:7799/v1/session | cut -d '"' -f 4)
	curl -fsS -b cookies -H "Paceline-Session: $session" 127.0.0.1:7799/v1/groups | grep -o '"name": *"cart"'`

// lookInside uses more commands with long connections. The desk's firewall leaves them only SSH.
func (c *rentedCluster) lookInside(t *testing.T) {
	wantText(t, c.desk.types(t, `echo tea | paceline exec -i shop-web -- python3 -c 'print(input().upper())'`), "TEA")
	wantText(t, c.desk.types(t, useUI), `"cart"`)
}

// add uses a server that admits only a user with sudo, as many providers' images do.
func (c *rentedCluster) add(t *testing.T) {
	c.desk.admit(t, c.spare)
	c.spare.run(t, `useradd --create-home debian; mv .ssh ~debian; chown -R debian ~debian/.ssh
		echo 'debian ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/debian`)

	underLoad(t, c.visitors(), siteRequests, func() { c.desk.types(t, "paceline cluster add --cluster production debian@"+c.spare.IP) })
	c.nodes = append(c.nodes, c.spare)
	c.desk.wantCluster(t, "production", c.nodes)
	c.wantResponse(t, "GET "+cartURL+"anna", "tea")
}

var siteRequests = []string{shopRequest, "GET " + cartURL + "anna", "POST " + cartURL + `ben/items {"name": "milk"}`}

func (c *rentedCluster) loseFirst(t *testing.T) {
	lost := c.nodes[0]
	must(t, lost.PowerOff(c.ctx))
	c.nodes = c.nodes[1:]

	c.desk.await(t, "paceline node list --cluster production | grep '^%s .* down '", lost.Name)
	c.desk.types(t, "paceline cluster remove --cluster production root@"+lost.IP)
	c.desk.wantCluster(t, "production", c.nodes)
	c.wantResponse(t, "GET "+cartURL+"anna", "tea")
}

func (c *rentedCluster) deployAgain(t *testing.T) {
	underLoad(t, c.visitors(), siteRequests, func() {
		c.desk.types(t, `cd cart; sed -i 's/\[\*items, name\]/[*items, name.upper()]/' handler.py; paceline deploy --cluster production`)
	})
	c.wantResponse(t, "POST "+cartURL+`anna/items {"name": "jam"}`, `"tea", "JAM"`)
}

// replaceLive adds a fifth server, and removes one that runs. Its visitors have left it, as the command's help demands.
func (c *rentedCluster) replaceLive(t *testing.T) {
	fifth, leaving := c.rent(t, "n5")[0], c.nodes[0]
	c.desk.types(t, "paceline cluster add --cluster production "+c.desk.admit(t, fifth))
	c.nodes = append(c.nodes[1:], fifth)

	underLoad(t, c.visitors(), siteRequests, func() { c.desk.types(t, "paceline cluster remove --cluster production "+leaving.Name) })
	c.desk.wantCluster(t, "production", c.nodes)
	left := leaving.run(t, `test -d /var/lib/paceline/raft || echo 'no data'
		docker ps --format '{{.Names}}'; wg show interfaces; pgrep -a --uid paceline || true; pgrep -a --exact paceline || true`)
	if left != "" {
		t.Errorf("%s should keep its data and run nothing, but has:\n%s", leaving.Name, left)
	}
	must(t, leaving.PowerOff(c.ctx))
}

// reboot cuts the power of all servers. They find each other although the machine that has invited them is gone.
func (c *rentedCluster) reboot(t *testing.T) {
	must(t, inParallel(c.nodes, func(m *server) error { return m.PowerOff(c.ctx) }))
	must(t, inParallel(c.nodes, func(m *server) error { return m.Boot(c.ctx) }))
	for _, m := range c.nodes {
		m.await(t, "systemctl is-system-running")
	}

	c.desk.wantCluster(t, "production", c.nodes)
	c.wantResponse(t, "GET "+cartURL+"anna", `"tea", "JAM"`)
	c.wantResponse(t, shopRequest, "Welcome")
}
