package acme_test

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"
	"github.com/mholt/acmez/v3"
	protocol "github.com/mholt/acmez/v3/acme"
	"github.com/miekg/dns"
	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/fsm"
)

func TestMain(m *testing.M) {
	for name, value := range map[string]string{"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"} {
		if err := os.Setenv(name, value); err != nil {
			panic(err)
		}
	}
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/letsencrypt/pebble/v2/va.VAImpl.processTasks")) // it has no end
}

// Pebble's paths.
const (
	pathNewAccount  = "/sign-me-up"
	pathAccount     = "/my-account/"
	pathNewOrder    = "/order-plz"
	pathChallenge   = "/chalZ/"
	pathFinalize    = "/finalize-order/"
	pathCertificate = "/certZ/"
	pathRenewalInfo = "/draft-ietf-acme-ari-03/renewalInfo/"
)

const (
	eabKeyID = "kid-1"
	eabKey   = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W"
)

var quiet = log.New(io.Discard, "", 0)

// request is one that the CA has received.
type request struct {
	path string
	// payload is that of the JWS.
	payload string
}

// fault responds in place of the CA and returns true, or returns false. It may call next itself.
type fault func(w http.ResponseWriter, r *http.Request, seen request, next http.Handler) bool

// pebble is a CA with its DNS server and the listeners that it validates against, all on loopback. Every host resolves
// to those listeners, except that "closed.*" resolves to an address without any, and "elsewhere.*" is not answered there.
type pebble struct {
	server            *httptest.Server
	httpPort, tlsPort int
	resolver          string
	requireEAB        bool
	lifeSeconds       uint64

	handler    atomic.Pointer[http.Handler]
	fault      atomic.Pointer[fault]
	challenges sync.Map // of fsm.Challenge by host: what the nodes answer

	mu       sync.Mutex
	requests []request
}

func newPebble(t *testing.T) *pebble {
	p := &pebble{}

	plain := httptest.NewServer(http.HandlerFunc(p.answerHTTP))
	t.Cleanup(plain.Close)
	secure := httptest.NewUnstartedServer(http.NotFoundHandler())
	secure.Config.ErrorLog = quiet
	secure.TLS = &tls.Config{NextProtos: []string{acmez.ACMETLS1Protocol}, GetCertificate: p.answerALPN}
	secure.StartTLS()
	t.Cleanup(secure.Close)

	p.httpPort = plain.Listener.Addr().(*net.TCPAddr).Port
	p.tlsPort = secure.Listener.Addr().(*net.TCPAddr).Port
	p.resolver = startDNS(t)
	p.reset(t)

	p.server = httptest.NewUnstartedServer(p)
	p.server.Config.ErrorLog = quiet
	p.server.StartTLS()
	t.Cleanup(p.server.Close)
	return p
}

// reset starts the CA anew, without accounts or orders.
func (p *pebble) reset(t *testing.T) {
	store := db.NewMemoryStore()
	must(t, store.AddExternalAccountKeyByID(eabKeyID, eabKey))

	issuer := ca.New(quiet, store, "", "ecdsa", 0, 1, map[string]ca.Profile{"default": {ValidityPeriod: p.lifeSeconds}})
	validator := va.New(quiet, p.httpPort, p.tlsPort, false, p.resolver, store)
	front := wfe.New(quiet, store, validator, issuer, []string{"pebble.test"}, false, p.requireEAB, 0, 0)
	p.handler.Store(new(front.Handler()))
}

func startDNS(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)

	started := make(chan struct{})
	server := &dns.Server{Listener: listener, NotifyStartedFunc: func() { close(started) }}
	server.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		if q := query.Question[0]; q.Qtype == dns.TypeA {
			ip := net.IPv4(127, 0, 0, 1)
			if strings.HasPrefix(q.Name, "closed.") {
				ip = net.IPv4(127, 0, 0, 2)
			}
			reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: ip}}
		}
		_ = w.WriteMsg(reply)
	})

	go func() { _ = server.ActivateAndServe() }()
	<-started
	t.Cleanup(func() { _ = server.Shutdown() })
	return listener.Addr().String()
}

func (p *pebble) challenge(host, kind string) (fsm.Challenge, bool) {
	stored, _ := p.challenges.Load(host)
	c, _ := stored.(fsm.Challenge)
	return c, c.Type == kind && !strings.HasPrefix(host, "elsewhere.")
}

func (p *pebble) answerHTTP(w http.ResponseWriter, r *http.Request) {
	host, _, _ := net.SplitHostPort(r.Host)
	c, known := p.challenge(host, fsm.ChallengeHTTP)
	if !known || strings.HasPrefix(host, "only443.") {
		http.NotFound(w, r)
		return
	}
	_, _ = io.WriteString(w, c.KeyAuthorization)
}

func (p *pebble) answerALPN(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	c, known := p.challenge(hello.ServerName, fsm.ChallengeTLSALPN)
	if !known {
		return nil, nil // the server's own certificate
	}
	return acmez.TLSALPN01ChallengeCert(protocol.Challenge{KeyAuthorization: c.KeyAuthorization, Identifier: protocol.Identifier{Type: "dns", Value: hello.ServerName}})
}

// ServeHTTP notes a request, and passes it to the fault or to Pebble.
func (p *pebble) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(strings.NewReader(string(body)))

	var jws struct{ Payload string }
	_ = json.Unmarshal(body, &jws) // a GET has none
	payload, _ := base64.RawURLEncoding.DecodeString(jws.Payload)
	seen := request{path: r.URL.Path, payload: string(payload)}

	p.mu.Lock()
	p.requests = append(p.requests, seen)
	p.mu.Unlock()

	next := *p.handler.Load()
	if f := p.fault.Load(); f == nil || *f == nil || !(*f)(w, r, seen, next) {
		next.ServeHTTP(w, r)
	}
}

func (p *pebble) inject(f fault) { p.fault.Store(&f) }

// count returns how many requests had a path with a prefix and a payload with a text.
func (p *pebble) count(path, text string) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, r := range p.requests {
		if strings.HasPrefix(r.path, path) && strings.Contains(r.payload, text) {
			n++
		}
	}
	return n
}

func (p *pebble) orders(host string) int { return p.count(pathNewOrder, `"`+host+`"`) }

func (p *pebble) settings() fsm.ACMESettings {
	root := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.server.Certificate().Raw})
	return fsm.ACMESettings{Directory: p.server.URL + wfe.DirectoryPath, Email: "ops@example.com", RootCAs: string(root)}
}

// problem responds with a problem document.
func problem(w http.ResponseWriter, status int, kind, detail string) bool {
	quoted, _ := json.Marshal(detail)
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, `{"type":"urn:ietf:params:acme:error:%s","detail":%s}`, kind, quoted)
	return true
}
