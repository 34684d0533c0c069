//go:build linux

package apps_test

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/letsencrypt/challtestsrv"
	"github.com/letsencrypt/pebble/v2/acme"
	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/core"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// The ports of --http-addr and --https-addr, where the CA validates.
const (
	httpPort  = 7781
	httpsPort = 7743
)

// A short-lived certificate is valid for shortLife, and the CA suggests its renewal at the age of shortRenewal.
const (
	shortLife    = 45 * time.Second
	shortRenewal = shortLife / 3   // the leader renews no earlier
	shortWindow  = 2 * time.Second // acmez rejects a narrower one, after 7 s of retries
)

// The steps of an order, by the paths that Pebble has for them.
const (
	stepOrder       = "/order-plz"
	stepChallenge   = "/chalZ/"
	stepFinalize    = "/finalize-order/"
	stepCertificate = "/certZ/"
)

// testCA is Pebble with its DNS server. It runs in the test's process, so that the test can count orders
// and hold a response back.
type testCA struct {
	directory string
	roots     *x509.CertPool
	eabKey    []byte
	store     *db.MemoryStore
	pebble    http.Handler
	dns       *challtestsrv.ChallSrv

	mu         sync.Mutex
	orders     map[string][]*core.Order // by host
	badNonces  int
	shortLived bool
	trap       *trap
}

// trap holds back the response to one request, after the CA has acted on it.
type trap struct {
	step    string
	sprung  chan struct{}
	release chan struct{}
}

// caPlace has the addresses of the CA's API and DNS server, and the ports at which it validates.
type caPlace struct {
	api, dns            string
	httpPort, httpsPort int
}

// startCA starts the CA on loopback.
func startCA(c *cluster) *testCA {
	return startCAAt(c, caPlace{api: "127.0.0.1:0", dns: harness.FreeIP(c.t) + ":7753", httpPort: httpPort, httpsPort: httpsPort})
}

// startCAAt starts the CA, and writes three files to the cluster's directory: directory-ca.pem verifies
// its API, root.pem what it issues, and eab.key is the key of the external account "ops".
func startCAAt(c *cluster, place caPlace) *testCA {
	c.t.Setenv("PEBBLE_VA_NOSLEEP", "1")
	c.t.Setenv("PEBBLE_VA_ALWAYS_VALID", "0")
	c.t.Setenv("PEBBLE_AUTHZREUSE", "0")
	c.t.Setenv("PEBBLE_WFE_NONCEREJECT", "5")

	quiet := log.New(io.Discard, "", 0)
	a := &testCA{roots: x509.NewCertPool(), store: db.NewMemoryStore(), orders: map[string][]*core.Order{}}
	a.startDNS(c, place.dns, quiet)

	issuer := ca.New(quiet, a.store, "", "ecdsa", 0, 1, map[string]ca.Profile{
		"long":  {ValidityPeriod: 90 * 24 * 3600},
		"short": {ValidityPeriod: uint64(shortLife / time.Second)},
	})
	validator := va.New(quiet, place.httpPort, place.httpsPort, true, place.dns, a.store)
	front := wfe.New(quiet, a.store, validator, issuer, []string{"pebble.test"}, true, true, 0, 0)
	a.pebble = front.Handler()
	a.roots.AddCert(issuer.GetRootCert(0).Cert)

	a.eabKey = []byte(rand.Text() + rand.Text())
	eabKey := base64.RawURLEncoding.EncodeToString(a.eabKey)
	must(c.t, a.store.AddExternalAccountKeyByID("ops", eabKey))

	listener, err := net.Listen("tcp", place.api)
	must(c.t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: a, ErrorLog: quiet}} // killed leaders break their connections
	server.StartTLS()
	c.t.Cleanup(server.Close)
	a.directory = server.URL + wfe.DirectoryPath

	c.writeFile("directory-ca.pem", certificatePEM(server.Certificate()))
	c.writeFile("root.pem", issuer.GetRootCert(0).PEM())
	c.writeFile("eab.key", []byte(eabKey+"\n"))
	return a
}

// startDNS starts the only resolver that the CA asks. It knows no name by default.
func (a *testCA) startDNS(c *cluster, address string, logger *log.Logger) {
	var err error
	a.dns, err = challtestsrv.New(challtestsrv.Config{DNSAddrs: []string{address}, Log: logger})
	must(c.t, err)
	a.dns.SetDefaultDNSIPv4("")
	a.dns.SetDefaultDNSIPv6("")
	a.dns.Run()
	c.t.Cleanup(a.dns.Shutdown)

	c.eventually("the DNS server", func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// point gives a host one address. It goes through a CNAME, which can be replaced without a gap.
func (a *testCA) point(host, ip string) {
	machine := strings.ReplaceAll(ip, ".", "-") + ".machines.test"
	if len(a.dns.GetDNSARecord(machine)) == 0 {
		a.dns.AddDNSARecord(machine, []string{ip})
	}
	a.dns.AddDNSCNAMERecord(host, machine)
}

func (a *testCA) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))

	if r.URL.Path == stepOrder {
		a.expireAuthorizations(orderedHost(body))
	}

	response := httptest.NewRecorder()
	a.pebble.ServeHTTP(response, r)

	if t := a.observe(r.URL.Path, response); t != nil {
		close(t.sprung)
		select {
		case <-t.release:
		case <-r.Context().Done():
		}
	}

	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Code)
	_, _ = w.Write(response.Body.Bytes())
}

// orderedHost returns the first host in a signed request for a new order.
func orderedHost(body []byte) string {
	var signed struct{ Payload string }
	_ = json.Unmarshal(body, &signed) // Pebble refuses what is malformed
	payload, _ := base64.RawURLEncoding.DecodeString(signed.Payload)

	var order acme.Order
	if json.Unmarshal(payload, &order) != nil || len(order.Identifiers) == 0 {
		return ""
	}
	return order.Identifiers[0].Value
}

// expireAuthorizations makes the next order for a host need a validation. Even when told
// to reuse 0% of its authorizations, Pebble reuses one in a hundred.
func (a *testCA) expireAuthorizations(host string) {
	for _, order := range a.ordersOf(host) {
		for _, authz := range order.AuthorizationObjects {
			authz.Lock()
			authz.ExpiresDate = time.Unix(0, 0)
			authz.Unlock()
		}
	}
}

// observe records what Pebble has done, before the client learns of it. It returns the trap that this springs, if any.
func (a *testCA) observe(step string, response *httptest.ResponseRecorder) *trap {
	a.mu.Lock()
	defer a.mu.Unlock()

	if response.Code >= http.StatusBadRequest {
		a.badNonces += strings.Count(response.Body.String(), "acme:error:badNonce")
		return nil
	}

	if step == stepOrder {
		a.addOrder(a.store.GetOrderByID(path.Base(response.Header().Get("Location"))))
	}
	if strings.HasPrefix(step, stepCertificate) {
		a.suggestRenewal(a.store.GetCertificateByID(path.Base(step)).Cert)
	}

	t := a.trap
	if t == nil || !strings.HasPrefix(step, t.step) {
		return nil
	}
	a.trap = nil
	return t
}

// addOrder records an order, and selects its lifetime, which Pebble would do at random.
func (a *testCA) addOrder(order *core.Order) {
	order.Lock()
	defer order.Unlock()

	order.Profile = "long"
	if a.shortLived {
		order.Profile = "short"
	}

	host := order.Identifiers[0].Value
	a.orders[host] = append(a.orders[host], order)
}

// suggestRenewal sets the renewal information of a short-lived certificate. Pebble's own would span its whole life.
func (a *testCA) suggestRenewal(cert *x509.Certificate) {
	if !isShortLived(cert) {
		return
	}

	start := cert.NotBefore.Add(shortRenewal)
	info := fmt.Sprintf(`{"suggestedWindow": {"start": %q, "end": %q}}`, start.Format(time.RFC3339), start.Add(shortWindow).Format(time.RFC3339))
	_ = a.store.SetARIResponse(cert.SerialNumber, info) // fails only for a certificate that it does not have
}

func isShortLived(cert *x509.Certificate) bool { return cert.NotAfter.Sub(cert.NotBefore) <= shortLife }

// issueShortLived selects the lifetime for the orders to come.
func (a *testCA) issueShortLived(short bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.shortLived = short
}

// setTrap holds back the response to the next successful request of a step.
func (a *testCA) setTrap(step string) *trap {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.trap = &trap{step: step, sprung: make(chan struct{}), release: make(chan struct{})}
	return a.trap
}

// resolverFailure is in Pebble's error when its own DNS server takes more than a second, as on a starved machine.
const resolverFailure = "while resolving URL"

// ordersOf lists the orders for hosts, except those that failed through no fault of the cluster.
func (a *testCA) ordersOf(hosts ...string) []*core.Order {
	return slices.DeleteFunc(a.allOrdersOf(hosts...), func(order *core.Order) bool {
		order.RLock()
		defer order.RUnlock()
		return order.Error != nil && strings.Contains(order.Error.Detail, resolverFailure)
	})
}

func (a *testCA) allOrdersOf(hosts ...string) []*core.Order {
	a.mu.Lock()
	defer a.mu.Unlock()

	var orders []*core.Order
	for _, host := range hosts {
		orders = append(orders, a.orders[host]...)
	}
	return orders
}

func (a *testCA) refusedNonces() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.badNonces
}

// validatedBy returns the type of the challenge that an order has passed, or "".
func validatedBy(order *core.Order) string {
	authz := order.AuthorizationObjects[0]
	authz.RLock()
	challenges := authz.Challenges
	authz.RUnlock()

	for _, challenge := range challenges {
		challenge.RLock()
		status, kind := challenge.Status, challenge.Type
		challenge.RUnlock()

		if status == acme.StatusValid {
			return kind
		}
	}
	return ""
}

func certificatePEM(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
}

func (c *cluster) writeFile(name string, content []byte) {
	must(c.t, os.WriteFile(filepath.Join(c.dir, name), content, 0o600))
}
