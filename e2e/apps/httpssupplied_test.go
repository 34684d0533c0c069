//go:build linux

package apps_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"slices"
	"testing"
	"time"
)

// keyPair is a certificate that the test has issued, with its key.
type keyPair struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// newKeyPair issues a certificate for a name. Without an issuer, it is that of a root CA.
func newKeyPair(t *testing.T, name string, issuer *keyPair, notAfter time.Time) *keyPair {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)

	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-48 * time.Hour), NotAfter: notAfter}
	if issuer == nil {
		template.IsCA = true
		template.BasicConstraintsValid = true
		issuer = &keyPair{cert: template, key: key}
	} else {
		template.DNSNames = []string{name}
	}

	der, err := x509.CreateCertificate(rand.Reader, template, issuer.cert, key.Public(), issuer.key)
	must(t, err)
	cert, err := x509.ParseCertificate(der)
	must(t, err)
	return &keyPair{cert: cert, key: key}
}

func (p *keyPair) keyPEM(t *testing.T) []byte {
	der, err := x509.MarshalPKCS8PrivateKey(p.key)
	must(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// scalar is what every encoding of the private key contains.
func (p *keyPair) scalar(t *testing.T) []byte {
	scalar, err := p.key.Bytes()
	must(t, err)
	return scalar
}

// supplyCertificate serves a wildcard from a secret, and replaces it with bad ones and then a good one.
func (s *httpsSuite) supplyCertificate() {
	const wildcard, host = "*.own.example.test", "www.own.example.test"
	nextYear := time.Now().AddDate(1, 0, 0)

	root := newKeyPair(s.t, "Own CA", nil, nextYear)
	s.ca.roots.AddCert(root.cert)
	issue := func(name string, notAfter time.Time) *keyPair {
		pair := newKeyPair(s.t, name, root, notAfter)
		s.secrets = append(s.secrets, pair.scalar(s.t))
		return pair
	}
	bundle := func(p *keyPair) []byte {
		return slices.Concat(certificatePEM(p.cert), certificatePEM(root.cert), p.keyPEM(s.t))
	}
	first, second := issue(wildcard, nextYear), issue(wildcard, nextYear)

	s.writeFile("own.pem", bundle(first))
	s.cli("secret set own-tls <own.pem")
	s.cli("deploy own" + sampleFlags + "--host '" + wildcard + "' --https-secret own-tls")
	s.awaitServed(host, first.cert.Equal, s.nodes...)

	for want, content := range map[string][]byte{
		"match":          slices.Concat(certificatePEM(second.cert), first.keyPEM(s.t)),
		"expired":        bundle(issue(wildcard, time.Now().Add(-time.Hour))),
		"no private key": certificatePEM(second.cert),
		wildcard:         bundle(issue("other.example.test", nextYear)),
	} {
		s.writeFile("own.pem", content)
		out, code := s.tryCLI("secret set own-tls <own.pem")
		if code == 0 {
			s.t.Errorf("a bad certificate (%s) was accepted", want)
		}
		s.expect(out, want)
	}

	s.awaitCertificates(wildcard)
	s.awaitServed(host, first.cert.Equal, s.nodes...)

	s.writeFile("own.pem", slices.Concat(certificatePEM(root.cert), certificatePEM(second.cert), second.keyPEM(s.t))) // any order will do
	s.cli("secret set own-tls <own.pem")
	s.awaitServed(host, second.cert.Equal, s.nodes...)

	if len(s.ca.ordersOf(wildcard, host)) > 0 {
		s.t.Error("a host with a supplied certificate caused an order")
	}
}
