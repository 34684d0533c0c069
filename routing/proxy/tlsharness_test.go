package proxy_test

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// certificates is a [proxy.Certificates] that tests fill.
type certificates struct {
	byHost, alpn, tokens sync.Map
	isLoading            atomic.Bool
}

func load[V any](m *sync.Map, key string) (V, bool) {
	stored, _ := m.Load(key)
	v, ok := stored.(V)
	return v, ok
}

func (c *certificates) Certificate(host string) *tls.Certificate {
	cert, _ := load[*tls.Certificate](&c.byHost, host)
	return cert
}

func (c *certificates) ALPNChallenge(host string) *tls.Certificate {
	cert, _ := load[*tls.Certificate](&c.alpn, host)
	return cert
}

func (c *certificates) HTTPChallenge(host, token string) (string, bool) {
	return load[string](&c.tokens, host+"/"+token)
}

func (c *certificates) Loaded() bool { return !c.isLoading.Load() }

// selfSigned makes a certificate that tests know by its common name.
func selfSigned(t testing.TB, name string) *tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// site is a fleet of a secured cluster, with all kinds of listeners.
type site struct {
	*fleet
	certs *certificates
}

// newSite runs a proxy with the service "web". Each of its hosts has a certificate.
func newSite(t testing.TB, s fsm.Service, opts ...option) *site {
	t.Helper()
	c := newCluster(t)
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel},
		fsm.CloseCluster{Key: make([]byte, ed25519.PublicKeySize), Vault: []byte{1}, DataKey: "k"})
	c.Must(fsm.PutSecret{Secret: "tls", Key: "k", Sealed: []byte{1}})
	c.Group("web", &s)

	certs := new(certificates)
	for _, host := range s.Hosts {
		certs.byHost.Store(host, selfSigned(t, host))
	}
	listeners := withConfig(func(c *proxy.Config) {
		c.HTTPAddr, c.HTTPSAddr, c.InternalAddr, c.Certificates = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1", certs
	})
	return &site{newFleetOf(t, c, append([]option{listeners}, opts...)...), certs}
}

// secure is a service with HTTPS. Its certificates are supplied, so it may have wildcards.
func secure(hosts ...string) fsm.Service {
	return fsm.Service{Hosts: hosts, HTTPS: &fsm.HTTPS{Secret: "tls"}}
}

// service adds or changes a service.
func (s *site) service(group string, service fsm.Service) {
	s.Group(group, &service)
	s.sync()
}

func clientConfig(serverName string, protocols ...string) *tls.Config {
	return &tls.Config{ServerName: serverName, NextProtos: protocols, InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}
}

// handshake connects to the HTTPS listener, and returns the common name of its certificate.
func (s *site) handshake(config *tls.Config) (c *client, name string, err error) {
	t := tls.Client(dial(s.t, s.p.HTTPSAddr()).Conn, config)
	err = t.Handshake()
	if err != nil {
		return nil, "", err
	}
	return &client{s.t, t, bufio.NewReader(t)}, t.ConnectionState().PeerCertificates[0].Subject.CommonName, nil
}

// dialTLS connects to the HTTPS listener.
func (s *site) dialTLS(serverName string, protocols ...string) *client {
	s.t.Helper()
	c, _, err := s.handshake(clientConfig(serverName, protocols...))
	must(s.t, err)
	return c
}

// counted returns the value of a counter of the proxy, with the given value of its label if it has one.
func (f *fleet) counted(name, label string) float64 {
	families, err := f.metrics.Gather()
	must(f.t, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == "paceline_proxy_"+name && (label == "" || m.GetLabel()[0].GetValue() == label) {
				return m.GetCounter().GetValue()
			}
		}
	}
	f.t.Fatalf("there is no counter %s %s", name, label)
	return 0
}

func (f *fleet) awaitCount(name, label string, want float64) {
	f.t.Helper()
	eventually(f.t, name+" "+label+" is counted", func() bool { return f.counted(name, label) == want })
}

// getAt is a request for a host and target.
func getAt(host, target string, fields ...string) string {
	request := "GET " + target + " HTTP/1.1\r\nHost: " + host + "\r\n"
	for _, f := range fields {
		request += f + "\r\n"
	}
	return request + "\r\n"
}
