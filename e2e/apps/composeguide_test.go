//go:build linux

package apps_test

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const (
	guidePage = "../../docs/three-machines.md"
	// guideCommands is what the page promises.
	guideCommands = 6

	// nodeScript starts a node as `cluster create` does, which these machines cannot run because they lack sshd.
	// Its arguments are the machine's address, and further lines of settings.
	nodeScript = `sudo install -D -m 644 /usr/share/paceline/root.conf /etc/systemd/system/paceline.service.d/root.conf
sudo tee /etc/paceline/paceline.env <<END
PACELINE_ADVERTISE=%s
PACELINE_DOCKER=true
PACELINE_TRUST_DEPLOYERS=true
PACELINE_HTTP_ADDR=:80
PACELINE_HTTPS_ADDR=:443
%sEND
sudo systemctl enable --now paceline
`
)

// guide executes the blocks of the manual's page for new users. Only `cluster create` and the address of S3 are replaced.
// The test chooses its own CA, for which a deploy asks nothing, and sudo stands in for the login.
type guide struct {
	hosts *hosts
	// These are its blocks, in their order.
	create                      string
	file, variables, deployShop string
	deployCart, session         string
	schedule                    string

	directory, endpoint string
	bucket              *s3mem.Backend
}

// TestThreeMachinesGuide takes the containers and the cart to HTTPS, and into a backup.
func TestThreeMachinesGuide(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipUnlessSelected(t, "compose")
	tier.RequireProgram(t, "/usr/bin/python3")
	h := startHosts(interruptible(t), t)
	g := readGuide(t, h)

	units, err := filepath.Abs("../../deploy/systemd")
	must(t, err)
	g.startNodes(t, func(script string) string { return strings.Replace(script, "/usr/share/paceline", units, 1) })
	h.workstation().run(t, "sudo paceline certificate configure --acme-directory "+g.directory+" --acme-email ops@example.com")
	g.runContainers(t)
	g.runCart(t)
	g.scheduleBackups(t)
	g.checkBackup(t)
}

func readGuide(t *testing.T, h *hosts) *guide {
	page, err := os.ReadFile(guidePage)
	must(t, err)

	g := &guide{hosts: h}
	fields := []*string{&g.create, &g.file, &g.variables, &g.deployShop, &g.deployCart, &g.session, &g.schedule}
	blocks := regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != len(fields) {
		t.Fatalf("%s has %d blocks, want %d", guidePage, len(blocks), len(fields))
	}
	for k, block := range blocks {
		*fields[k] = block[1]
	}

	scripts := g.create + g.deployShop + g.deployCart + g.schedule
	typed := strings.ReplaceAll(scripts, "\\\n", "")
	if commands := strings.Count(typed, "\n"); commands != guideCommands || strings.ContainsAny(typed, ";&|") {
		t.Errorf("%s has %d lines of commands, want %d simple ones", guidePage, commands, guideCommands)
	}

	for _, script := range []*string{&g.deployShop, &g.deployCart, &g.schedule} {
		*script = regexp.MustCompile(`(?m)^paceline (deploy|secret|backup) `).ReplaceAllString(*script, "sudo $0")
	}
	return g
}

// startServers starts S3 and a CA on the switch. The CA validates nothing; TestHTTPS covers challenges.
func (g *guide) startServers(t *testing.T) {
	t.Setenv("PEBBLE_VA_NOSLEEP", "1")
	t.Setenv("PEBBLE_VA_ALWAYS_VALID", "1")
	t.Setenv("PEBBLE_WFE_NONCEREJECT", "0")

	quiet, store := log.New(io.Discard, "", 0), db.NewMemoryStore()
	issuer := ca.New(quiet, store, "", "ecdsa", 0, 1, map[string]ca.Profile{"default": {ValidityPeriod: 90 * 24 * 3600}})
	front := wfe.New(quiet, store, va.New(quiet, 80, 443, true, "", store), issuer, []string{"pebble.test"}, true, false, 0, 0)
	must(t, os.WriteFile(filepath.Join(g.hosts.dir, "root.pem"), issuer.GetRootCert(0).PEM(), 0o644))

	serve := func(handler http.Handler) string {
		server := &httptest.Server{Listener: g.hosts.listen(t), Config: &http.Server{Handler: handler, ErrorLog: quiet}}
		server.StartTLS()
		t.Cleanup(server.Close)
		must(t, os.WriteFile(filepath.Join(g.hosts.dir, "servers.pem"), certificatePEM(server.Certificate()), 0o644))
		return fmt.Sprintf("https://example.com:%d", server.Listener.Addr().(*net.TCPAddr).Port)
	}

	g.bucket = s3mem.New()
	must(t, g.bucket.CreateBucket("backups"))
	g.directory, g.endpoint = serve(front.Handler())+wfe.DirectoryPath, serve(gofakes3.New(g.bucket).Server())
}

// formCluster starts the guide's nodes for containers alone, as docs/install.md says: without root.
func (g *guide) formCluster(t *testing.T) {
	dropIn := regexp.MustCompile(`(?m)^.*root\.conf$`)
	g.startNodes(t, func(script string) string {
		return dropIn.ReplaceAllLiteralString(script, "sudo usermod -aG docker paceline")
	})
}

// startNodes stands in for the first step. adapt changes the script of each node.
func (g *guide) startNodes(t *testing.T, adapt func(script string) string) {
	g.startServers(t)

	first := g.hosts.workstation()
	printed := first.run(t, adapt(fmt.Sprintf(nodeScript, first.ip, ""))+"sudo paceline node invite --uses 2")
	invitation := regexp.MustCompile(`plj1-\S+`).FindString(printed)
	for _, m := range g.hosts.all[1:] {
		m.run(t, adapt(fmt.Sprintf(nodeScript, m.ip, "PACELINE_JOIN="+invitation+"\n")))
	}
	first.run(t, "sudo paceline cluster recovery-key recovery.key")
}

// scheduleBackups gives the first command the secret for which it asks.
func (g *guide) scheduleBackups(t *testing.T) {
	script := regexp.MustCompile(`--s3-endpoint \S+`).ReplaceAllLiteralString(g.schedule, "--s3-endpoint "+g.endpoint)
	if !strings.Contains(script, g.endpoint) {
		t.Fatalf("%s: cannot replace S3", guidePage)
	}
	g.hosts.workstation().run(t, "echo of-the-access-key | "+script)
}

// runCart deploys the starter, sends the guide's request, and reads the cart through each node.
func (g *guide) runCart(t *testing.T) {
	h := g.hosts
	h.workstation().run(t, g.deployCart)

	request, want, _ := strings.Cut(strings.TrimSpace(strings.TrimPrefix(g.session, "$ ")), "\n")
	if got := h.all[2].run(t, "CURL_CA_BUNDLE=root.pem "+request); got != want {
		t.Errorf("%s: got %q, want %q", request, got, want)
	}
	g.awaitOnEachNode(t, "cart.example.com", "/carts/anna", want)
}

func (g *guide) runContainers(t *testing.T) {
	h := g.hosts
	h.needImages(t, "tools", "postgres")
	for _, m := range h.all {
		m.run(t, "docker tag official/postgres postgres:17")
	}

	dir := filepath.Join(h.dir, "shop")
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "compose", "guide"))))
	must(t, os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(g.file), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, ".env"), []byte(g.variables), 0o600))
	h.workstation().run(t, "cd shop\n"+g.deployShop)

	g.awaitOnEachNode(t, "shop.example.com", "/cgi-bin/answer", "42")
}

// awaitOnEachNode waits until every node returns a line by HTTPS.
func (g *guide) awaitOnEachNode(t *testing.T, host, path, line string) {
	for _, m := range g.hosts.all {
		script := fmt.Sprintf("curl -fsS --cacert root.pem --resolve %[1]s:443:%s https://%[1]s%[3]s | grep -Fx '%s'", host, m.ip, path, line)
		must(t, poll(g.hosts.ctx, patience, func() error {
			_, err := g.hosts.workstation().try(script)
			return err
		}))
	}
}

// checkBackup runs the schedule, and restores a deleted cart from the object in the bucket.
func (g *guide) checkBackup(t *testing.T) {
	desk := g.hosts.workstation()
	desk.run(t, "sudo paceline backup schedule run nightly")
	desk.run(t, `paceline volume list -o json | grep '"state": *"saved"'`)

	saved, err := g.bucket.ListBucket("backups", nil, gofakes3.ListBucketPage{})
	must(t, err)
	if len(saved.Contents) != 1 {
		t.Fatalf("the bucket has %d objects, want one backup", len(saved.Contents))
	}
	object, err := g.bucket.GetObject("backups", saved.Contents[0].Key, nil)
	must(t, err)
	content, err := io.ReadAll(object.Contents)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(g.hosts.dir, "nightly.backup"), content, 0o600))

	desk.run(t, `sudo paceline durable delete cart anna
		test "$(curl -fsS --cacert root.pem https://cart.example.com/carts/anna)" = '{"items": []}'
		sudo paceline durable restore cart nightly.backup anna --recovery-key-file recovery.key --yes`)
	g.awaitOnEachNode(t, "cart.example.com", "/carts/anna", `{"items": ["tea"]}`)
}
