package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// certificates are those of one stage: one for each host, all with keys on P-256, from a CA of their own.
type certificates struct {
	roots *x509.CertPool
	hosts []string
	// bundles has each host's certificate and key in PEM.
	bundles [][]byte
	// file has the first bundle, for the peers.
	file string
	// caFile has the CA's certificate.
	caFile string
}

// newCertificates issues n certificates, and writes the first to dir.
func newCertificates(dir string, n int) (*certificates, error) {
	ca, caKey, err := issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: "paceline-bench"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}, nil, nil)
	if err != nil {
		return nil, err
	}
	c := &certificates{roots: x509.NewCertPool(), file: filepath.Join(dir, "bundle.pem"), caFile: filepath.Join(dir, "ca.pem")}
	c.roots.AddCert(ca)
	if err := os.WriteFile(c.caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Raw}), 0o600); err != nil {
		return nil, err
	}

	for i := range n {
		host := fmt.Sprintf("h%04d.bench.test", i)
		leaf, key, err := issue(&x509.Certificate{
			Subject: pkix.Name{CommonName: host}, DNSNames: []string{host},
			KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		}, ca, caKey)
		if err != nil {
			return nil, err
		}
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			return nil, err
		}

		bundle := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf.Raw})
		bundle = append(bundle, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})...)
		c.hosts = append(c.hosts, host)
		c.bundles = append(c.bundles, bundle)
	}
	return c, os.WriteFile(c.file, c.bundles[0], 0o600)
}

// issue makes a key and its certificate, which is self-signed if parent is nil.
func issue(template, parent *x509.Certificate, parentKey *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if parent == nil {
		parent, parentKey = template, key
	}

	template.NotBefore = time.Now().Add(-time.Hour)
	template.NotAfter = time.Now().AddDate(0, 0, 90)
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), parentKey)
	if err != nil {
		return nil, nil, err
	}

	cert, err := x509.ParseCertificate(der)
	return cert, key, err
}
