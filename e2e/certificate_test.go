//go:build linux

package e2e_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"io"
	"os"
	"os/exec"
	"testing"
	"time"
)

// selfSigned returns a certificate and its key, as PEM.
func selfSigned(t testing.TB, host string, from, until time.Time) *bytes.Buffer {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)

	template := &x509.Certificate{DNSNames: []string{host}, NotBefore: from, NotAfter: until}
	leaf, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)

	var bundle bytes.Buffer
	must(t, pem.Encode(&bundle, &pem.Block{Type: "CERTIFICATE", Bytes: leaf}))
	must(t, pem.Encode(&bundle, &pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	return &bundle
}

// setExpiringCertificate stores a self-signed certificate that has a tenth of its lifetime left.
func setExpiringCertificate(t *testing.T, n *node, secret, host string) {
	t.Helper()
	setSecret(t, n, secret, selfSigned(t, host, time.Now().Add(-9*time.Hour), time.Now().Add(time.Hour)))
}

func setSecret(t *testing.T, n *node, secret string, value io.Reader) {
	t.Helper()
	set := exec.CommandContext(t.Context(), os.Getenv(binEnv), "secret", "set", secret, "--endpoint", n.api())
	set.Env, set.Stdin = environment(), value
	out, err := set.CombinedOutput()
	if err != nil {
		t.Fatalf("secret set: %v: %s", err, out)
	}
}
