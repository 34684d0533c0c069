//go:build linux

package apps_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// isolatedVariable is set for a test that runs in namespaces of its own.
const isolatedVariable = "PACELINE_TEST_ISOLATED"

// isolation leaves a test only loopback, so that nothing can reach out, and hides the system's trust store from it.
const isolation = `set -e
ip link set lo up
for dir in /etc/ssl/certs /usr/local/share/ca-certificates; do if [ -d $dir ]; then mount -t tmpfs none $dir; fi; done
exec "$@"`

const caddyfile = `{
	admin off
	skip_install_trust
	local_certs
	auto_https disable_redirects
	storage file_system ca
}
localhost:8443 {
	bind 127.0.0.1
	tls internal
	acme_server
}
`

// TestCaddyAsCA orders from step-ca, as Debian's caddy has it. Unlike Pebble it leaves a failed authorization pending,
// validates only at ports 80 and 443, and cannot change an account's key.
func TestCaddyAsCA(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipUnlessSelected(t, "caddy")
	caddy := tier.RequireProgram(t, "caddy")
	if os.Getenv(isolatedVariable) == "" {
		rerunIsolated(t)
		return
	}

	c := newCluster(interruptible(t), t)
	origin, only443 := c.nodes[0], c.nodes[1]
	origin.flags = []string{"--http-addr", origin.ip + ":80", "--https-addr", origin.ip + ":443"}
	only443.flags = []string{"--https-addr", only443.ip + ":443"}
	cdn := startCDN(c, origin)

	c.writeFile("hosts", fmt.Appendf(nil, "127.0.0.1 localhost\n%s direct.test\n%s only443.test\n%s cdn.test\n", origin.ip, only443.ip, cdn.ip))
	must(t, exec.Command("mount", "--bind", filepath.Join(c.dir, "hosts"), "/etc/hosts").Run())

	c.writeFile("Caddyfile", []byte(caddyfile))
	ca := exec.Command(caddy, "run")
	ca.Dir = c.dir
	c.start("caddy", ca)
	c.startNodes()

	expect := func(script string, texts ...string) {
		t.Helper()
		c.eventually(script, func() error {
			out, err := c.shell(script)
			return errors.Join(err, lacks(out, texts...))
		})
	}
	const root = "ca/pki/authorities/local/root.crt"
	const directory = "https://localhost:8443/acme/local/directory"
	expect("curl -sS --noproxy '*' --cacert "+root+" "+directory, "newOrder")
	c.paceline("certificate configure --acme-email ops@example.com --acme-directory " + directory + " --acme-ca-file " + root)
	c.paceline("deploy web --command @sample --check tcp --min 1 --host direct.test --host only443.test --host cdn.test --https --https-wait 0")

	for _, host := range []string{"direct.test", "only443.test"} {
		expect("curl -sS --noproxy '*' --cacert "+root+" -o /dev/null -w '%{http_code}' https://"+host, "200")
	}
	expect("paceline certificate get cdn.test", "rejectedIdentifier", "check that DNS", "http-01", "tls-alpn-01")

	renew := func(mode int32) {
		t.Helper()
		before := fingerprintOf(c, "cdn.test")
		cdn.mode.Store(mode)
		c.paceline("certificate renew cdn.test")
		awaitOtherCertificate(c, "cdn.test", before)
	}
	renew(cdnForwards)
	renew(cdnRedirects)

	account, err := c.api.ACME(c.ctx)
	must(t, err)
	before := fingerprintOf(c, "direct.test")
	c.paceline("secret set db-password <<<hunter2")
	expect("paceline cluster reset-access --yes", "the key of the ACME account", "cdn.test, direct.test, only443.test", "the secrets db-password")
	awaitOtherCertificate(c, "direct.test", before)
	if now, err := c.api.ACME(c.ctx); err != nil || now.Account == account.Account {
		t.Errorf("the exposed account is still in use: %+v, %v", now, err)
	}
}

// rerunIsolated runs the test again, in a new process with its own network and mounts.
func rerunIsolated(t *testing.T) {
	if err := exec.Command("unshare", "--net", "--mount", "true").Run(); err != nil {
		t.Skipf("needs network and mount namespaces: %v", err)
	}
	binary, err := harness.Binary(t.TempDir()) // a build may need the network
	must(t, err)

	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--mount", "sh", "-c", isolation, "sh", os.Args[0], "-test.run", "^"+t.Name()+"$")
	cmd.Args = append(cmd.Args, "-test.v="+strconv.FormatBool(testing.Verbose()))
	if deadline, ok := t.Deadline(); ok {
		cmd.Args = append(cmd.Args, "-test.timeout", time.Until(deadline).String())
	}

	cmd.Env = append(os.Environ(), isolatedVariable+"=1", "PACELINE_BIN="+binary)
	cmd.Stdout = t.Output()
	cmd.Stderr = cmd.Stdout
	must(t, cmd.Run())
}

func fingerprintOf(c *cluster, host string) string {
	certificate, err := c.api.GetCertificate(c.ctx, host)
	must(c.t, err)
	return certificate.Fingerprint
}

func awaitOtherCertificate(c *cluster, host, old string) {
	c.t.Helper()
	c.eventually("a new certificate for "+host, func() error {
		certificate, err := c.api.GetCertificate(c.ctx, host)
		if err == nil && (certificate.Fingerprint == old || len(certificate.NotServedBy) > 0) {
			return fmt.Errorf("%s; %+v", certificate.Progress, certificate.Failure)
		}
		return err
	})
}

// What a [testCDN] does with plain HTTP.
const (
	cdnServesAnotherSite = iota
	cdnForwards
	cdnRedirects
)

// testCDN terminates TLS, so that no TLS-ALPN-01 challenge passes it.
type testCDN struct {
	ip   string
	mode atomic.Int32
}

func startCDN(c *cluster, origin *node) *testCDN {
	cdn := &testCDN{ip: harness.FreeIP(c.t)}
	quiet := log.New(io.Discard, "", 0)
	forward := func(scheme string) http.Handler {
		p := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: scheme, Host: origin.ip})
		p.Transport = &http.Transport{TLSClientConfig: &tls.Config{ServerName: "cdn.test", InsecureSkipVerify: true}, ForceAttemptHTTP2: true}
		p.ErrorLog = quiet
		return p
	}
	serverAt := func(port string, h http.Handler) *httptest.Server {
		l, err := net.Listen("tcp", net.JoinHostPort(cdn.ip, port))
		must(c.t, err)
		s := &httptest.Server{Listener: l, Config: &http.Server{Handler: h, ErrorLog: quiet}}
		c.t.Cleanup(s.Close)
		return s
	}

	serverAt("443", forward("https")).StartTLS()
	serverAt("80", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch cdn.mode.Load() {
		case cdnServesAnotherSite:
			_, _ = io.WriteString(w, "parked")
		case cdnForwards:
			forward("http").ServeHTTP(w, r)
		default:
			http.Redirect(w, r, "https://cdn.test"+r.URL.Path, http.StatusMovedPermanently)
		}
	})).Start()
	return cdn
}
