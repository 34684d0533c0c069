//go:build linux

package apps_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// sampleFlags deploy the built-in sample server.
const sampleFlags = " --command @sample --check-http /healthz "

// The hosts of the group "web", which is deployed first. The DNS of each points at one of the nodes.
var webHosts = []string{"one.example.test", "two.example.test", "three.example.test"}

// httpsSuite takes one cluster through the life of its certificates.
type httpsSuite struct {
	*cluster
	ca *testCA
	// printed is all that the CLI has printed, and secrets are the keys that the test has given to the cluster.
	printed []string
	secrets [][]byte
}

func TestHTTPS(t *testing.T) {
	skipUnlessSelected(t, "https")
	failedIn := ""
	t.Cleanup(func() { // after the nodes' logs, which are long
		if t.Failed() {
			t.Logf("the first failure was in the phase %q", failedIn)
		}
	})

	s := &httpsSuite{cluster: newCluster(interruptible(t), t)}
	s.ca = startCA(s.cluster)
	s.secrets = append(s.secrets, s.ca.eabKey)

	for _, n := range s.nodes {
		n.flags = []string{"--https-addr", n.httpsAddr()}
	}
	// The default store masks its records, which would hide a key from the search.
	s.nodes[1].flags = append(s.nodes[1].flags, "--raft-log-store", "boltdb")
	s.startNodes()

	for _, phase := range []struct {
		name string
		run  func()
	}{
		{"a CA outside the machine", s.outsideCAIsRefused},
		{"TLS-ALPN-01", s.validateByALPN},
		{"a restart without a quorum", s.restartWithoutQuorum},
		{"many hosts by HTTP-01", s.validateManyByHTTP},
		{"curl", s.tryCurl},
		{"wrong DNS", s.wrongDNS},
		{"a supplied certificate", s.supplyCertificate},
		{"a node away, and a restore", s.renewWithoutNodeAndRestore},
		{"renewals with leader kills", s.renewUnderKills},
		{"the search for keys", s.searchForKeys},
	} {
		if !t.Failed() {
			failedIn = phase.name
		}

		began := time.Now()
		phase.run()
		t.Logf("%s took %s", phase.name, time.Since(began).Round(100*time.Millisecond))
	}

	if refused := s.host.Outside.Refused(); !slices.Equal(refused, []string{outsideCA + ":443"}) {
		t.Errorf("the nodes tried to reach %q", refused)
	}
}

// outsideCA stands for a real CA. No resolver knows names below .invalid.
const outsideCA = "acme.paceline.invalid"

// outsideCAIsRefused proves that a directory which is not on loopback ends at the harness's proxy.
// It leaves the cluster configured for the test's CA, with three hosts to order.
func (s *httpsSuite) outsideCAIsRefused() {
	s.cli("certificate configure --acme-email ops@example.test --acme-directory https://" + outsideCA + "/directory")

	s.pointAtNodes(webHosts)
	out, _ := s.tryCLI("deploy web" + sampleFlags + "--https --hsts 1h" + hostFlags(webHosts))
	s.expect(out, outsideCA)

	if refused := s.host.Outside.Refused(); !slices.Contains(refused, outsideCA+":443") {
		s.t.Fatalf("the leader's ACME client bypasses HTTPS_PROXY, which has seen only %q", refused)
	}

	s.cli("certificate configure --acme-directory " + s.ca.directory + " --acme-ca-file directory-ca.pem --acme-eab-key-id ops --acme-eab-key-file eab.key")
}

// validateByALPN runs while the nodes have no HTTP listener.
func (s *httpsSuite) validateByALPN() {
	s.awaitCertificates(webHosts...)
	s.checkValidations(webHosts, fsm.ChallengeTLSALPN)
}

// restartWithoutQuorum kills all nodes and starts one alone. The last certificate was the last change
// of the state, which a node may not know to be committed. All come back with an HTTP listener too.
func (s *httpsSuite) restartWithoutQuorum() {
	s.eventually("the leader to finish its orders", func() error {
		logs, err := s.shell("cat n?.log")
		if err == nil && strings.Count(logs, "obtained a certificate") < len(webHosts) {
			return errors.New("it has not logged them")
		}
		return err
	})
	s.awaitNode(s.nodes[0], 0) // its strong read means that it has stored them

	incarnations := map[*node]uint64{}
	for _, n := range s.nodes {
		incarnations[n] = s.incarnation(n)
	}
	for _, n := range s.nodes {
		s.crash(n)
		n.flags = append(n.flags, "--http-addr", n.httpAddr())
	}

	s.startNode(s.nodes[0])
	for _, host := range webHosts {
		s.awaitServed(host, nil, s.nodes[0])
	}
	s.eventually("a response without a quorum", func() error {
		_, err := s.curl(s.nodes[0], "--fail", webHosts[0], "https", "/")
		return err
	})

	for _, n := range s.nodes[1:] {
		s.startNode(n)
	}
	for _, n := range s.nodes {
		s.awaitNode(n, incarnations[n])
	}
}

func (s *httpsSuite) validateManyByHTTP() {
	var hosts []string
	for i := range tier.Pick(0, 6, 100) {
		hosts = append(hosts, fmt.Sprintf("h%03d.example.test", i))
	}
	s.pointAtNodes(hosts)

	half := len(hosts) / 2
	for group, own := range map[string][]string{"many-a": hosts[:half], "many-b": hosts[half:]} { // a service has at most 64 hosts
		out, code := s.tryCLI("deploy " + group + sampleFlags + "--https" + hostFlags(own))
		if code != 0 && !strings.Contains(out, resolverFailure) {
			s.t.Fatalf("deploy exits with %d:\n%s", code, out)
		}
		s.expect(out, "issued; served by 3 of 3 nodes")
	}

	s.awaitCertificates(hosts...)
	s.checkValidations(hosts, fsm.ChallengeHTTP)
	s.expect(s.cli("certificate list"), hosts...)

	if isFull() && s.ca.refusedNonces() == 0 { // of over 500 requests, each with a chance of 5%
		s.t.Error("the CA refused no nonce")
	}
	s.t.Logf("%d certificates from %d orders, with %d refused nonces", len(hosts), len(s.ca.ordersOf(hosts...)), s.ca.refusedNonces())
}

// pointAtNodes gives the hosts the nodes' addresses in turn.
func (s *httpsSuite) pointAtNodes(hosts []string) {
	for i, host := range hosts {
		s.ca.point(host, s.nodes[i%len(s.nodes)].ip)
	}
}

// checkValidations asks the CA how hosts were validated. Each has one address, at which only one node listens,
// so a validation that the CA has passed was answered by that node.
func (s *httpsSuite) checkValidations(hosts []string, want string) {
	for i, host := range hosts {
		var got []string
		for _, order := range s.ca.ordersOf(host) {
			got = append(got, validatedBy(order))
		}

		if len(got) == 1 && len(s.ca.allOrdersOf(host)) > 1 {
			s.t.Logf("the CA's resolver failed for %s, which then passed %s", host, got[0])
		} else if !slices.Equal(got, []string{want}) {
			s.t.Errorf("the orders of %s, at %s, passed the challenges %q; want one order, by %s", host, s.nodes[i%len(s.nodes)].name, got, want)
		}
	}
}

func (s *httpsSuite) tryCurl() {
	const report = ` --output /dev/null --write-out '%{http_code} HTTP/%{http_version} %{method} %{url_effective} %{redirect_url} %header{strict-transport-security}'`
	const target = "/sleep?ms=1&q=a%2Fb"
	host := webHosts[0]
	plain, secure := fmt.Sprintf("http://%s:%d%s", host, httpPort, target), fmt.Sprintf("https://%s:%d%s", host, httpsPort, target)

	for _, n := range s.nodes {
		for _, c := range []struct{ options, scheme, want string }{
			{"", "http", "308 HTTP/1.1 GET " + plain + " " + secure + " "},
			{"--location --data x=1", "http", "200 HTTP/2 POST " + secure + "  max-age=3600"},
			{"--http1.1 --tls-max 1.2", "https", "200 HTTP/1.1 GET " + secure + "  max-age=3600"},
		} {
			got, err := s.curl(n, c.options+report, host, c.scheme, target)
			if err != nil || got != c.want {
				s.t.Errorf("curl %s at %s: got %q, want %q: %v", c.options, n.name, got, c.want, err)
			}
		}

		status, err := s.shell(fmt.Sprintf("curl -q --silent --noproxy '*' --output /dev/null --write-out '%%{http_code}' -H 'Host: %s' http://%s/", host, n.traffic()))
		if err != nil || status != "308" {
			s.t.Errorf("plain HTTP at the shared listener of %s: got %q: %v", n.name, status, err)
		}

		_, err = s.handshake(n, "unknown.example.test")
		if err == nil || !strings.Contains(err.Error(), "unrecognized name") {
			s.t.Errorf("a handshake for an unknown host at %s: %v", n.name, err)
		}
	}

	if len(s.ca.ordersOf("unknown.example.test")) > 0 {
		s.t.Error("a handshake caused an order")
	}
}

// wrongDNS deploys a second version with two new hosts, of which one points at somebody else's server.
func (s *httpsSuite) wrongDNS() {
	if !isFull() { // it waits for a rollout, and for orders to fail
		return
	}

	const right, wrong = "right.example.test", "wrong.example.test"
	s.ca.point(right, s.nodes[1].ip)
	s.ca.point(wrong, s.startOtherServer())

	out, code := s.tryCLI("deploy web --env RELEASE=2 --https" + hostFlags(append([]string{right, wrong}, webHosts...)))
	s.t.Logf("deploy exits with %d:\n%s", code, out)
	if code == 0 {
		s.t.Error("deploy succeeds without a certificate")
	}
	s.expect(out, "certificate for "+right+" issued")
	must(s.t, namesWrongDNS(out, wrong))
	s.awaitCertificates(right)

	s.eventually("status to name "+wrong, func() error {
		out, _ = s.tryCLI("status")
		return namesWrongDNS(out, wrong)
	})
	s.t.Logf("status:\n%s", out)
	if strings.Contains(out, right) {
		s.t.Errorf("status names %s", right)
	}

	s.eventually("version 2 to stay", func() error {
		list, err := s.api.GroupInstances(s.ctx, "web", client.WithConsistency(client.Strong))
		if err != nil {
			return err
		}
		live := slices.DeleteFunc(list.Items, func(i fsm.Instance) bool { return i.State.Terminal() })
		if len(live) != 1 || live[0].Version != 2 || live[0].Health != fsm.Healthy {
			return fmt.Errorf("it has %+v", live)
		}
		return nil
	})
	_, err := s.curl(s.nodes[0], "--fail", right, "https", "/")
	must(s.t, err)

	s.ca.point(wrong, s.nodes[2].ip)
	s.eventually("a certificate for "+wrong, func() error { // an order that is under way may still fail
		cert, err := s.api.GetCertificate(s.ctx, wrong, client.WithConsistency(client.Strong))
		if err != nil || cert.State == client.CertificateValid {
			return err
		}

		out, _ = s.tryCLI("certificate renew " + wrong)
		return errors.New(out)
	})
	s.awaitCertificates(wrong)
	s.eventually("status to forget "+wrong, func() error {
		out, _ = s.tryCLI("status")
		if strings.Contains(out, wrong) {
			return fmt.Errorf("it prints:\n%s", out)
		}
		return nil
	})
}

// namesWrongDNS fails unless out has the CA's reason and the remedy. The reason is that of HTTP-01 at first,
// and that of TLS-ALPN-01 after the second order.
func namesWrongDNS(out, host string) error {
	reason := "returned 404"
	if strings.Contains(out, fsm.ChallengeTLSALPN) {
		reason = fsm.ChallengeTLSALPN + " challenge"
	}
	return lacks(out, reason, "A and AAAA records of "+host, "paceline certificate renew "+host)
}

// startOtherServer starts a web server that knows no challenge, on both ports of an address, which it returns.
func (s *httpsSuite) startOtherServer() string {
	ip := harness.FreeIP(s.t)
	for port, start := range map[int]func(*httptest.Server){httpPort: (*httptest.Server).Start, httpsPort: (*httptest.Server).StartTLS} {
		l, err := net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(port)))
		must(s.t, err)

		server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.NotFoundHandler(), ErrorLog: log.New(io.Discard, "", 0)}}
		start(server)
		s.t.Cleanup(server.Close)
	}
	return ip
}

// renewWithoutNodeAndRestore renews a certificate while a node is away, and then restores a snapshot with the old one.
func (s *httpsSuite) renewWithoutNodeAndRestore() {
	host := webHosts[0]
	old := s.awaitServed(host, nil, s.nodes...)
	s.cli("cluster snapshot save old.snapshot")

	leader := s.leader()
	away := s.nodesBut(leader)[0]
	incarnation := s.incarnation(away)
	s.ca.point(host, leader.ip)
	s.crash(away)

	s.cli("certificate renew " + host)
	renewed := s.awaitServed(host, func(c *x509.Certificate) bool { return !c.Equal(old) }, s.nodesBut(away)...)

	s.startNode(away)
	s.awaitNode(away, incarnation)
	s.awaitServed(host, renewed.Equal, away)

	orders := len(s.ca.ordersOf(host))
	s.cli("cluster snapshot restore old.snapshot --yes")
	s.awaitCertificates(host)

	stored, err := s.api.GetCertificate(s.ctx, host, client.WithConsistency(client.Strong))
	must(s.t, err)
	if !strings.HasPrefix(stored.Chain, string(certificatePEM(renewed))) || len(s.ca.ordersOf(host)) != orders {
		s.t.Errorf("the restore did not keep the newer certificate of %s: %+v", host, stored)
	}
	s.awaitServed(host, renewed.Equal, s.nodes...)
}

func (n *node) httpAddr() string  { return net.JoinHostPort(n.ip, strconv.Itoa(httpPort)) }
func (n *node) httpsAddr() string { return net.JoinHostPort(n.ip, strconv.Itoa(httpsPort)) }

func hostFlags(hosts []string) string { return " --host " + strings.Join(hosts, " --host ") }

var exitLine = regexp.MustCompile(`(?s)^(.*)exit (\d+)\n$`)

// tryCLI runs a command, and returns all that it printed and its exit code.
func (s *httpsSuite) tryCLI(args string) (string, int) {
	s.t.Helper()
	out, err := s.shell("code=0; paceline " + args + " 2>&1 || code=$?; echo exit $code")
	must(s.t, err)

	match := exitLine.FindStringSubmatch(out)
	code, err := strconv.Atoi(match[2])
	must(s.t, err)

	s.printed = append(s.printed, match[1])
	return match[1], code
}

// cli runs a command that must succeed.
func (s *httpsSuite) cli(args string) string {
	s.t.Helper()
	out, code := s.tryCLI(args)
	if code != 0 {
		s.t.Fatalf("paceline %.200s exits with %d:\n%s", args, code, out)
	}
	return out
}

func (s *httpsSuite) expect(out string, texts ...string) {
	s.t.Helper()
	if err := lacks(out, texts...); err != nil {
		s.t.Error(err)
	}
}

// lacks fails unless out has all the texts.
func lacks(out string, texts ...string) error {
	for _, text := range texts {
		if !strings.Contains(out, text) {
			return fmt.Errorf("%q is not in:\n%s", text, out)
		}
	}
	return nil
}

// curl requests a host at a node, and trusts only the test's CA.
func (s *httpsSuite) curl(n *node, options, host, scheme, target string) (string, error) {
	port := map[string]int{"http": httpPort, "https": httpsPort}[scheme]
	return s.shell(fmt.Sprintf("curl -q --silent --show-error --max-time 60 --noproxy '*' --cacert root.pem --connect-to ::%s: %s '%s://%s:%d%s'",
		n.ip, options, scheme, host, port, target))
}

// handshake makes a full handshake with a node, verifies the chain, the name and the dates, and returns the certificate.
func (s *httpsSuite) handshake(n *node, host string) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()

	dialer := &tls.Dialer{Config: &tls.Config{ServerName: host, RootCAs: s.ca.roots}}
	conn, err := dialer.DialContext(ctx, "tcp", n.httpsAddr())
	if err != nil {
		return nil, fmt.Errorf("%s at %s: %w", host, n.name, err)
	}
	defer conn.Close() //nolint:errcheck // nothing was sent

	return conn.(*tls.Conn).ConnectionState().PeerCertificates[0], nil
}

// awaitServed waits until the nodes serve one certificate for a host, and returns it. It must be wanted, unless that is nil.
func (s *httpsSuite) awaitServed(host string, isWanted func(*x509.Certificate) bool, nodes ...*node) *x509.Certificate {
	s.t.Helper()

	var served *x509.Certificate
	s.eventually("the certificate of "+host, func() error {
		served = nil
		for _, n := range nodes {
			cert, err := s.handshake(n, host)
			if err != nil {
				return err
			}

			if (served != nil && !cert.Equal(served)) || (isWanted != nil && !isWanted(cert)) {
				return fmt.Errorf("%s serves the one of %s", n.name, cert.NotBefore)
			}
			served = cert
		}
		return nil
	})
	return served
}

// awaitCertificates waits until all nodes serve the hosts, and the API says so.
func (s *httpsSuite) awaitCertificates(hosts ...string) {
	s.t.Helper()
	for _, host := range hosts {
		s.eventually("the API to report the certificate of "+host, func() error {
			cert, err := s.api.GetCertificate(s.ctx, host, client.WithConsistency(client.Strong))
			if err == nil && (cert.State != client.CertificateValid || len(cert.ServedBy) != len(s.nodes)) {
				return fmt.Errorf("it is %s and served by %q: %s %+v", cert.State, cert.ServedBy, cert.Progress, cert.Failure)
			}
			return err
		})
		s.awaitServed(strings.Replace(host, "*", "any", 1), nil, s.nodes...)
	}
}
