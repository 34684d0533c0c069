package pemcert_test

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/routing/cert/pemcert"
)

var now = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func block(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

// party is a certificate with its key.
type party struct {
	*x509.Certificate
	signer crypto.Signer
}

func (p party) cert() string { return block("CERTIFICATE", p.Raw) }
func (p party) key() string  { return block("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(p.signer))) }

func newKey(curve elliptic.Curve) *ecdsa.PrivateKey {
	return must(ecdsa.GenerateKey(curve, rand.Reader))
}

// issue signs a certificate; the zero party makes a root.
func (p party) issue(name string, key crypto.Signer, changes ...func(*x509.Certificate)) party {
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name, "*.apps.example.com"},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour),
	}
	for _, change := range changes {
		change(c)
	}
	if p.Certificate == nil {
		p = party{c, key}
	}
	return party{must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, c, p.Certificate, key.Public(), p.signer)))), key}
}

var (
	root         = party{}.issue("root", newKey(elliptic.P256()))
	intermediate = root.issue("intermediate", newKey(elliptic.P256()))
	leaf         = intermediate.issue("shop.example.com", newKey(elliptic.P256()))
	chain        = leaf.cert() + intermediate.cert()
	plain        = chain + leaf.key()
)

func utf16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}

// spellings are files that all mean the same as plain.
var spellings = map[string]string{
	"plain":            plain,
	"key first":        leaf.key() + chain,
	"key in between":   leaf.cert() + leaf.key() + intermediate.cert(),
	"CRLF":             strings.ReplaceAll(plain, "\n", "\r\n"),
	"CR":               strings.ReplaceAll(plain, "\n", "\r"),
	"one line":         strings.ReplaceAll(plain, "\n", " "),
	"indented":         strings.ReplaceAll(plain, "\n", " \n\t\u00a0"),
	"byte order marks": "\ufeff" + chain + "\ufeff" + leaf.key(),
	"UTF-16":           utf16(plain),
	"UTF-16 in part":   chain + utf16(leaf.key()),
	"no final newline": strings.TrimSpace(chain) + strings.TrimSpace(leaf.key()),
	"text":             "Bag Attributes\n  localKeyID: 01\n" + leaf.cert() + "# issuer\n-----\n" + intermediate.cert() + leaf.key() + "bye",
	"reversed":         intermediate.cert() + leaf.cert() + leaf.key(),
	"leaf twice":       leaf.cert() + plain,
	"SEC 1":            chain + block("EC PARAMETERS", []byte{6}) + block("EC PRIVATE KEY", must(x509.MarshalECPrivateKey(leaf.signer.(*ecdsa.PrivateKey)))),
	"wrong label":      chain + strings.ReplaceAll(leaf.key(), "PRIVATE", "RSA PRIVATE"),
}

func TestSpellingsOfOneFile(t *testing.T) {
	for name, text := range spellings {
		b, err := pemcert.Parse([]byte(text), now)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if string(b.Chain) != chain || block("PRIVATE KEY", b.Key) != leaf.key() || !b.Leaf.Equal(leaf.Certificate) {
			t.Errorf("%s is misread:\n%s", name, b.Chain)
		}
	}
}

func TestRSA(t *testing.T) {
	key := must(rsa.GenerateKey(rand.Reader, 2048))
	p := root.issue("shop.example.com", key)

	for _, text := range []string{p.key(), block("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key))} {
		b, err := pemcert.Parse([]byte(p.cert()+text), now)
		if err != nil || block("PRIVATE KEY", b.Key) != p.key() {
			t.Errorf("%.30s: %v", text, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	with := func(key crypto.Signer, changes ...func(*x509.Certificate)) string {
		p := root.issue("shop.example.com", key, changes...)
		return p.cert() + p.key()
	}
	long := plain
	for range pemcert.MaxChain {
		long += root.issue("intermediate", leaf.signer).cert()
	}
	base64Line := regexp.MustCompile(`[A-Za-z0-9+/]{20}`)

	for _, c := range []struct{ text, want string }{
		{"hunter2", "no PEM data"},
		{string(leaf.Raw), "no PEM data"},
		{chain, "no private key"},
		{leaf.key(), "no certificate"},
		{block("PKCS7", []byte{1}) + leaf.key(), "PKCS #7"},
		{chain + root.key(), "does not match"},
		{plain + root.key(), "more than one private key"},
		{root.cert() + leaf.cert() + leaf.key(), "certificate 1 is not an issuer"},
		{long, "at most 10"},
		{chain + block("ENCRYPTED PRIVATE KEY", []byte{1}), "encrypted"},
		{chain + strings.Replace(leaf.key(), "\n", "\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n", 1), "encrypted"},
		{chain + block("OPENSSH PRIVATE KEY", []byte{1}), "key is damaged"},
		{leaf.cert() + intermediate.cert()[:200] + leaf.key(), "block 2 has no END line"},
		{leaf.cert() + intermediate.cert()[3:] + leaf.key(), "block 2 has no BEGIN line"},
		{leaf.cert() + strings.Replace(intermediate.cert(), "\n", "\n>", 1) + leaf.key(), "block 2 is not valid base64"},
		{leaf.cert() + block("CERTIFICATE", intermediate.Raw[:99]) + leaf.key(), "block 2 is not a valid certificate"},
		{with(newKey(elliptic.P224())), "P-224"},
		{with(must(rsa.GenerateKey(rand.Reader, 1024))), "1024 bits"},
		{with(leaf.signer, func(c *x509.Certificate) { c.NotAfter = now.Add(-time.Second) }), "expired at 2025-12-31T23:59:59Z"},
		{with(leaf.signer, func(c *x509.Certificate) { c.NotBefore = now.Add(2 * time.Minute) }), "not valid before"},
		{with(leaf.signer, func(c *x509.Certificate) { c.DNSNames = nil }), "no subject alternative names"},
		{with(leaf.signer, func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} }), "not for TLS servers"},
	} {
		_, err := pemcert.Parse([]byte(c.text), now)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		} else if base64Line.MatchString(err.Error()) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("the error quotes the input: %v", err)
		}
	}
}

func TestCovers(t *testing.T) {
	b := must(pemcert.Parse([]byte(plain), now))
	for host, want := range map[string]bool{
		"shop.example.com": true, "a.apps.example.com": true, "*.apps.example.com": true,
		"example.com": false, "*.example.com": false, "apps.example.com": false, "a.b.apps.example.com": false, "*.a.apps.example.com": false,
	} {
		if b.Covers(host) != want {
			t.Errorf("%s: want %t", host, want)
		}
	}
}

func TestParseRoots(t *testing.T) {
	if got, err := pemcert.ParseRoots([]byte("\ufeff" + root.cert() + "text\r\n" + intermediate.cert())); string(got) != root.cert()+intermediate.cert() {
		t.Errorf("%v: %s", err, got)
	}
	for _, text := range []string{"text", root.cert() + root.key(), root.cert()[:99]} {
		if _, err := pemcert.ParseRoots([]byte(text)); err == nil {
			t.Errorf("%.40q was accepted", text)
		}
	}
}

// FuzzParse checks that crypto/tls can use whatever is accepted, and that the canonical form reads as itself.
func FuzzParse(f *testing.F) {
	for _, text := range spellings {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		b, err := pemcert.Parse(data, now)
		if err != nil {
			return
		}

		key := block("PRIVATE KEY", b.Key)
		if _, err := tls.X509KeyPair(b.Chain, []byte(key)); err != nil {
			t.Fatal(err)
		}
		again, err := pemcert.Parse([]byte(key+string(b.Chain)), now)
		if err != nil || !bytes.Equal(again.Chain, b.Chain) || !bytes.Equal(again.Key, b.Key) {
			t.Fatalf("the canonical form reads differently: %v", err)
		}
	})
}

func TestRenewalKeepsTheIssuers(t *testing.T) {
	renewed := intermediate.issue("shop.example.com", newKey(elliptic.P256()))
	namesake := root.issue("intermediate", newKey(elliptic.P256()))
	rotated := namesake.issue("shop.example.com", newKey(elliptic.P256()))
	own := party{}.issue("shop.example.com", newKey(elliptic.P256()))

	for name, c := range map[string]struct {
		present string
		next    party
		issuers string // that come with it
		later   time.Duration
		want    string // the issuers that are served, or "refused"
	}{
		"the same issuer":       {present: chain + root.cert(), next: renewed, want: intermediate.cert() + root.cert()},
		"another issuer":        {present: chain, next: rotated, want: "refused"},
		"with the old issuer":   {present: chain, next: rotated, issuers: intermediate.cert(), want: "refused"},
		"with that issuer":      {present: chain, next: rotated, issuers: namesake.cert(), want: namesake.cert()},
		"present one expired":   {present: chain, next: rotated, later: 2 * time.Hour},
		"self-signed":           {present: chain, next: own},
		"never had issuers":     {present: leaf.cert(), next: rotated},
		"only had a root":       {present: intermediate.cert() + root.cert(), next: rotated},
		"the first certificate": {next: renewed},
	} {
		b := must(pemcert.Parse([]byte(c.next.cert()+c.issuers+c.next.key()), now))
		err := b.KeepIssuers([]byte(c.present), now.Add(c.later))
		got := strings.TrimPrefix(string(b.Chain), c.next.cert())
		if err != nil {
			got = "refused"
		}
		if got != c.want {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
