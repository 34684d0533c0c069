//go:build linux

package apps_test

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

const (
	shopPage = "../../docs/shop.md"
	// printedNode is the HTTPS address of a node on that page.
	printedNode = "10.0.0.1:443"
)

var strong = client.WithConsistency(client.Strong)

// shop is a cluster that runs examples/shop.
type shop struct {
	*cluster
	incarnations map[*node]uint64
	password     string // of the databases
	hasDocker    bool
	image        string // the ID of the database's image, once it is built
	watcher      *serverWatcher
	databases    []*database
	clients      []*harness.Process
	skipped      []string // what this machine cannot run, and why
}

// startShop starts the nodes, with some more flags.
func startShop(t *testing.T, flags ...string) *shop {
	s := newShop(t, flags...)
	s.startAll()
	return s
}

// newShop prepares nodes that do not run yet.
func newShop(t *testing.T, flags ...string) *shop {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to run instances as another user and to filter packets")
	}

	s := &shop{cluster: newCluster(interruptible(t), t), incarnations: map[*node]uint64{}, watcher: &serverWatcher{doubled: map[string][]int{}}}

	_, err := s.shell("docker version")
	s.hasDocker = err == nil
	if s.hasDocker {
		flags = append(flags, "--docker")
		t.Cleanup(s.removeImage)
	} else {
		s.skipped = append(s.skipped, "the database as an image: no Docker engine responds")
	}

	firstGID := 1_000_000 + 3*rand.Uint32N(100_000)
	for k, n := range s.nodes {
		n.gid = firstGID + uint32(k)
		n.flags = append([]string{"--https-addr", n.httpsAddr(), "--internal-addr", n.ip, "--shutdown-delay", "0s"}, flags...)
	}
	return s
}

func (s *shop) startAll() {
	s.startNodes()
	s.t.Cleanup(s.explainFailure)
	for _, n := range s.nodes {
		s.incarnations[n] = s.incarnation(n)
	}
}

// explainFailure logs what an operator would look at first.
func (s *shop) explainFailure() {
	if !s.t.Failed() {
		return
	}

	const script = `for args in status 'volume list' 'instance list' "logs "{db,container-db,web,worker,mariadb,redis,notes,uploads}; do
		echo "# paceline $args"; timeout 10 "$0" $args 2>&1 | tail -n 40
	done`
	cmd := exec.Command("bash", "-c", script, s.binary) // the test's context has ended
	cmd.Env = append(s.environment(), "PACELINE_ENDPOINTS="+strings.Join(s.addresses((*node).api), ","))
	out, _ := cmd.CombinedOutput()
	s.t.Logf("%s", out)
}

// removeImage removes the image with its containers, after the nodes that might replace them.
func (s *shop) removeImage() {
	if s.image == "" {
		return
	}
	for _, n := range s.nodes {
		_ = n.process.Kill()
	}
	harness.RemoveImage(s.t, s.image)
}

func (s *shop) nodeNamed(name string) *node {
	k := slices.IndexFunc(s.nodes, func(n *node) bool { return n.name == name })
	if k < 0 {
		s.t.Fatalf("there is no node %q", name)
	}
	return s.nodes[k]
}

func (s *shop) clientOf(nodes ...*node) *client.Client {
	var endpoints []string
	for _, n := range nodes {
		endpoints = append(endpoints, n.api())
	}

	c, err := client.New(client.Config{Endpoints: endpoints})
	must(s.t, err)
	s.t.Cleanup(c.Close)
	return c
}

func (s *shop) section(heading string) string { return s.sectionOf(shopPage, heading) }

// sectionOf returns the sh blocks below a heading of a page.
func (s *shop) sectionOf(file, heading string) (script string) {
	page, err := os.ReadFile(file)
	must(s.t, err)

	_, text, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(text, -1) {
		script += block[1]
	}
	if script == "" {
		s.t.Fatalf("%s has no sh block in a section %q", file, heading)
	}

	return regexp.MustCompile(`(?m)^(.*?) +# exit code (\d+)$`).ReplaceAllString(script, `code=0; $1 || code=$$?; [ $$code = $2 ]`)
}

// deployShop runs the first section of the page, and learns the password that it has made up.
func (s *shop) deployShop() {
	s.avoidNightlyRun()
	s.sh(s.section("Deploy"))
	s.password = strings.TrimSpace(s.sh(`paceline exec db -- psql -c '\! cat "$PACELINE_SECRETS/password"'`))
}

// avoidNightlyRun waits if the shop's cron is about to start, because the test counts its reports.
func (s *shop) avoidNightlyRun() {
	berlin, err := time.LoadLocation("Europe/Berlin")
	must(s.t, err)

	year, month, day := time.Now().In(berlin).Date()
	if wait := time.Until(time.Date(year, month, day, 3, 0, 0, 0, berlin)); wait < 3*time.Minute {
		time.Sleep(wait) //archtest:ok the cron follows the real clock
	}
}

// atNode returns a script for the example's directory, whose requests go to a node and not to the page's address.
func (s *shop) atNode(n *node, script string) string {
	const start = "cd examples/shop\ncurl() { command curl --noproxy shop.example.com \"$@\"; }\n"
	if strings.Count(script, "curl ") != strings.Count(script, "--connect-to ::"+printedNode) {
		s.t.Fatalf("every curl must connect to %s, which the test replaces:\n%s", printedNode, script)
	}
	return start + strings.ReplaceAll(script, printedNode, n.httpsAddr())
}

// request calls the page's function "shop" at a node.
func (s *shop) request(n *node, args string) (string, error) {
	function, _, _ := strings.Cut(s.section("Use it"), "\n")
	return s.shell(s.atNode(n, function+"\nshop "+args))
}

// deployImage runs the section about containers.
func (s *shop) deployImage() {
	build, rest, _ := strings.Cut(s.section("The database as a container"), "\n")
	s.sh("cd examples/shop\n" + build)

	manifest := s.sh("tar -xOf examples/shop/image/postgres.tar manifest.json")
	config := regexp.MustCompile(`"Config":"[^"]*([0-9a-f]{64})`).FindStringSubmatch(manifest)
	if config == nil {
		s.t.Fatalf("the image has no ID: %s", manifest)
	}
	s.image = config[1]

	s.sh("cd examples/shop\n" + rest)
}

// followPage runs the sections on using and changing the shop, and checks what they print.
func (s *shop) followPage() {
	s.eventually("the shop", func() error { // apply does not wait for the certificate
		_, err := s.request(s.nodes[0], "https://shop.example.com/")
		return err
	})
	s.expectOutput(s.sh(s.atNode(s.nodes[0], s.section("Use it"))), `{"order": 1}`, "report 1: 1 orders", `"reports": 1`, " teapot\n")

	// The volume may be on the page's target already.
	db := &database{shop: s, group: "db"}
	target := s.nodesBut(db.holder())[0]
	script := strings.Replace(s.section("Change it"), "db/data n2", "db/data "+target.name, 1)
	s.expectOutput(s.sh("cd examples/shop\n"+script), "uploaded app")
	if holder := db.holder(); holder != target {
		s.t.Fatalf("the volume is on %s after its move to %s", holder.name, target.name)
	}
}

// deployContainerDatabase expects the order of followPage in the second database.
func (s *shop) deployContainerDatabase() {
	if s.hasDocker {
		s.deployImage()
		s.expectOutput(s.sh("paceline exec container-db -- psql -c 'SELECT item FROM orders_order'"), " teapot\n")
	}
}

func (s *shop) expectOutput(out string, parts ...string) {
	s.t.Helper()
	for _, part := range parts {
		if !strings.Contains(out, part) {
			s.t.Fatalf("%q is not in:\n%s", part, out)
		}
	}
}

// reportSkips ends a test that has passed all that this machine can run.
func (s *shop) reportSkips() {
	if len(s.skipped) > 0 && !s.t.Failed() {
		s.t.Skipf("the rest has passed; skipped %s", strings.Join(s.skipped, "; "))
	}
}
