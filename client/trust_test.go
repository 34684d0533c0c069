package client_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// signed returns a certificate, by itself if nobody signs it.
func signed(t *testing.T, parent *x509.Certificate, by *ecdsa.PrivateKey, from time.Time) (*x509.Certificate, *ecdsa.PrivateKey) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, NotBefore: from, NotAfter: from.Add(time.Hour),
		IsCA: parent == nil, BasicConstraintsValid: true,
	}
	if parent == nil {
		parent, by = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), by)
	must(t, err)
	cert, err := x509.ParseCertificate(der)
	must(t, err)
	return cert, key
}

// A token names the authority of its cluster: the client sends it to nobody else, and needs
// neither names nor the right time.
func TestTokensAreSentToTheirClusterOnly(t *testing.T) {
	longAgo := time.Now().AddDate(-10, 0, 0)
	authority, authorityKey := signed(t, nil, nil, longAgo)
	node, nodeKey := signed(t, authority, authorityKey, longAgo)
	stranger, strangerKey := signed(t, nil, nil, time.Now())
	token, _ := fsm.NewTokenText("ci", [32]byte{1}, fsm.MarkOf(authority.RawSubjectPublicKeyInfo))
	for what, c := range map[string]struct {
		chain []*x509.Certificate
		key   *ecdsa.PrivateKey
		good  bool
	}{
		"a node":     {[]*x509.Certificate{node, authority}, nodeKey, true},
		"a stranger": {[]*x509.Certificate{stranger}, strangerKey, false},
		"a stranger who shows the authority's certificate": {[]*x509.Certificate{stranger, authority}, strangerKey, false},
	} {
		var got string
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			got = r.Header.Get("Authorization")
			_, _ = io.WriteString(w, "{}")
		}))
		s.Config.ErrorLog = nil
		pair := tls.Certificate{PrivateKey: c.key}
		for _, cert := range c.chain {
			pair.Certificate = append(pair.Certificate, cert.Raw)
		}
		s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
		s.StartTLS()
		cl, err := client.New(client.Config{Endpoints: []string{"https://" + s.Listener.Addr().String()}, Token: token, Timeout: 10 * time.Second})
		must(t, err)
		_, err = cl.Raw(t.Context(), http.MethodGet, "/", nil, client.Once())
		if (err == nil) != c.good || (got == "Bearer "+token) != c.good {
			t.Errorf("%s: %v, and it was sent %q", what, err, got)
		}
		cl.Close()
		s.Close()
	}
	if _, err := client.New(client.Config{Endpoints: []string{"http://10.0.0.1:7700"}, Token: token}); err == nil || !strings.Contains(err.Error(), "use https://10.0.0.1:7700") {
		t.Errorf("a token may go in plain text: %v", err)
	}
	cl, err := client.New(client.Config{Endpoints: []string{"10.0.0.1:7700", net.JoinHostPort("127.0.0.1", "7700")}, Token: token})
	if err != nil || strings.Join(cl.Endpoints(), " ") != "https://10.0.0.1:7700 https://127.0.0.1:7700" {
		t.Errorf("the endpoints are %v, %v", cl.Endpoints(), err)
	}
}

// After a reset of access, nodes show another certificate, and removed ones are gone.
func TestForeignCertificateOutweighsAbsentNodes(t *testing.T) {
	authority, _ := signed(t, nil, nil, time.Now())
	token, _ := fsm.NewTokenText("ci", [32]byte{1}, fsm.MarkOf(authority.RawSubjectPublicKeyInfo))
	reset, removed := httptest.NewTLSServer(http.NotFoundHandler()), httptest.NewTLSServer(http.NotFoundHandler())
	defer reset.Close()
	removed.Close()

	cl, err := client.New(client.Config{Endpoints: []string{reset.URL, removed.URL}, Token: token})
	must(t, err)
	defer cl.Close()

	_, read := cl.Cluster(t.Context())
	for _, err := range []error{read, cl.RemoveNode(t.Context(), "n1")} {
		p, is := errors.AsType[*client.Problem](err)
		if !is || p.Code != client.CodeUnreachable || !strings.Contains(p.Hint, "log in again") {
			t.Errorf("the error is %#v", err)
		}
	}
}
