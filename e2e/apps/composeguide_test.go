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
)

const (
	guidePage = "../../docs/three-machines.md"
	// guideCommands is what the page promises, for all machines together.
	guideCommands = 12
)

// guide executes the blocks of the manual's page for new users. Only the addresses of the CA and of S3 are replaced.
type guide struct {
	hosts *hosts
	// first, others and last are its scripts; file and variables are the project's.
	first, others, last string
	file, variables     string

	directory, endpoint string
	bucket              *s3mem.Backend
}

func readGuide(t *testing.T, h *hosts) *guide {
	page, err := os.ReadFile(guidePage)
	must(t, err)
	blocks := regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 5 {
		t.Fatalf("%s has %d blocks, want 5", guidePage, len(blocks))
	}
	g := &guide{hosts: h, first: blocks[0][1], others: blocks[1][1], file: blocks[2][1], variables: blocks[3][1], last: blocks[4][1]}

	typed := regexp.MustCompile(`(?s)<<END\n.*?\nEND`).ReplaceAllString(g.first+g.others+g.others+g.last, "")
	if commands := strings.Count(typed, "\n"); commands > guideCommands || strings.ContainsAny(typed, ";&|") {
		t.Errorf("%s has %d lines of commands, want at most %d simple ones", guidePage, commands, guideCommands)
	}

	g.startServers(t)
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

// formCluster runs all commands but the apply.
func (g *guide) formCluster(t *testing.T) {
	invitation := regexp.MustCompile(`plj1-\S+`)
	printed := invitation.FindString(g.hosts.workstation().run(t, g.first))
	for _, m := range g.hosts.all[1:] {
		m.run(t, invitation.ReplaceAllLiteralString(strings.Replace(g.others, "10.0.0.2", m.ip, 1), printed))
	}

	var beforeApply string
	beforeApply, g.last, _ = strings.Cut(g.last, "\n")
	g.hosts.workstation().run(t, "mkdir shop; cd shop\n"+beforeApply)
}

func (g *guide) deploy(t *testing.T) {
	h := g.hosts
	h.needImages(t, "tools", "postgres")
	for _, m := range h.all {
		m.run(t, "docker tag official/postgres postgres:17")
	}

	file := strings.Replace(g.file, "acme: {", "acme: {directory: '"+g.directory+"', ", 1)
	file = regexp.MustCompile(`endpoint: \S+`).ReplaceAllLiteralString(file, "endpoint: "+g.endpoint)
	if !strings.Contains(file, g.directory) || !strings.Contains(file, g.endpoint) {
		t.Fatalf("%s: cannot replace the CA and S3 in its Compose file", guidePage)
	}

	dir := filepath.Join(h.dir, "shop")
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "compose", "guide"))))
	must(t, os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(file), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, ".env"), []byte(g.variables), 0o600))
	h.workstation().run(t, "cd shop\n"+g.last)

	for _, m := range h.all {
		must(t, poll(h.ctx, patience, func() error {
			_, err := h.workstation().try("curl -fsS --cacert root.pem --resolve shop.example.com:443:" + m.ip + " https://shop.example.com/cgi-bin/answer | grep -x 42")
			return err
		}))
	}

	h.workstation().run(t, "sudo paceline backup schedule run shop-nightly")
	saved, err := g.bucket.ListBucket("backups", nil, gofakes3.ListBucketPage{})
	must(t, err)
	if len(saved.Contents) != 1 {
		t.Errorf("the bucket has %d objects, want one backup", len(saved.Contents))
	}
	h.workstation().run(t, `paceline volume list -o json | grep '"state": *"saved"'`)
}
