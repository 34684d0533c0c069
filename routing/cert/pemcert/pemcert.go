package pemcert

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// MaxChain is the most certificates that a chain may have.
	MaxChain = 10

	minRSABits = 2048
	maxRSABits = 8192
	// clockSkew is how far the issuer's clock may be ahead.
	clockSkew = time.Minute
)

// Bundle is a certificate chain with its private key.
type Bundle struct {
	// Chain is the certificates in canonical PEM, the leaf first, without any other text.
	Chain []byte
	// Key is the private key in PKCS #8, as DER.
	Key []byte
	// Leaf is the first certificate of Chain.
	Leaf *x509.Certificate
}

// Parse reads a chain and its private key, and checks that a server can use them at the given time.
// An error is a sentence for users, with a remedy.
func Parse(data []byte, now time.Time) (*Bundle, error) {
	blocks, err := readBlocks(data)
	if err != nil {
		return nil, err
	}
	if len(blocks) == 0 {
		return nil, errors.New("no PEM data was found; convert DER with openssl x509 -inform der, and PKCS #12 with openssl pkcs12 -nodes")
	}

	chain, err := readChain(blocks)
	if err != nil {
		return nil, err
	}
	key, err := readKey(blocks)
	if err != nil {
		return nil, err
	}

	if err := sortChain(chain, key); err != nil {
		return nil, err
	}
	if err := checkLeaf(chain[0], now); err != nil {
		return nil, err
	}

	b := &Bundle{Chain: encode(chain), Leaf: chain[0]}
	b.Key, err = x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, errDamagedKey
	}
	return b, nil
}

// Covers reports whether the leaf is valid for a host. A wildcard such as *.example.com is covered only by the same wildcard.
func (b *Bundle) Covers(host string) bool {
	if strings.HasPrefix(host, "*.") {
		return slices.ContainsFunc(b.Leaf.DNSNames, func(name string) bool { return strings.EqualFold(name, host) })
	}
	return b.Leaf.VerifyHostname(host) == nil
}

func encode(certificates []*x509.Certificate) (text []byte) {
	for _, c := range certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}

// readCertificates drops repetitions: a leaf is often joined with a full chain that has it too.
func readCertificates(blocks []pem.Block) (chain []*x509.Certificate, err error) {
	for k, block := range blocks {
		if block.Type == "PKCS7" {
			return nil, errors.New("the chain is in PKCS #7; convert it with: openssl pkcs7 -print_certs -in FILE")
		}
		if block.Type != "CERTIFICATE" {
			continue
		}

		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("PEM block %d is not a valid certificate; copy the file again", k+1)
		}
		if !slices.ContainsFunc(chain, c.Equal) {
			chain = append(chain, c)
		}
	}
	return chain, nil
}

func readChain(blocks []pem.Block) ([]*x509.Certificate, error) {
	chain, err := readCertificates(blocks)
	switch {
	case err != nil:
		return nil, err
	case len(chain) == 0:
		return nil, errors.New("there is no certificate; join the chain and the key: cat fullchain.pem privkey.pem")
	case len(chain) > MaxChain:
		return nil, fmt.Errorf("the chain has %d certificates, at most %d are allowed; keep only the server's and its intermediates", len(chain), MaxChain)
	}
	return chain, nil
}

var errDamagedKey = errors.New("the private key is damaged, or is not an RSA, ECDSA or Ed25519 key in PKCS #1, SEC 1 or PKCS #8")

// readKey returns the one private key.
func readKey(blocks []pem.Block) (crypto.Signer, error) {
	var der []byte
	for _, block := range blocks {
		if !strings.HasSuffix(block.Type, "PRIVATE KEY") {
			continue
		}
		if der != nil && !bytes.Equal(der, block.Bytes) {
			return nil, errors.New("there is more than one private key; keep only that of the server's certificate")
		}
		der = block.Bytes
	}
	if der == nil {
		return nil, errors.New("there is no private key; join the chain and the key: cat fullchain.pem privkey.pem")
	}

	switch key := parseKey(der).(type) {
	case *rsa.PrivateKey:
		bits := key.N.BitLen()
		if bits < minRSABits || bits > maxRSABits {
			return nil, fmt.Errorf("the RSA key has %d bits; get a certificate for a key of %d to %d bits", bits, minRSABits, maxRSABits)
		}
		return key, nil
	case *ecdsa.PrivateKey:
		if key.Curve == elliptic.P224() {
			return nil, errors.New("TLS does not support the key's curve, P-224; get a certificate for a P-256 key")
		}
		return key, nil
	case ed25519.PrivateKey:
		return key, nil
	}
	return nil, errDamagedKey
}

// parseKey tries each format, because some tools write the label of another one. It returns nil if none fits.
func parseKey(der []byte) any {
	if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		return key
	}
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key
	}
	return nil
}

// sortChain puts the key's certificate first, and each further one after a certificate that it has issued. That allows
// for cross-signed alternatives.
func sortChain(chain []*x509.Certificate, key crypto.Signer) error {
	public := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	given := slices.Clone(chain)

	for k := range chain {
		at := k + slices.IndexFunc(chain[k:], func(next *x509.Certificate) bool {
			isIssued := func(c *x509.Certificate) bool { return strings.EqualFold(c.Issuer.String(), next.Subject.String()) }
			return (k == 0 && public.Equal(next.PublicKey)) || slices.ContainsFunc(chain[:k], isIssued)
		})
		switch {
		case at >= k:
			next := chain[at]
			copy(chain[k+1:], chain[k:at])
			chain[k] = next
		case k == 0:
			return errors.New("the private key does not match the certificate; use the key that the certificate was requested with")
		default:
			return fmt.Errorf("certificate %d is not an issuer of the server's certificate; remove it, or add the intermediate that it has issued", slices.Index(given, chain[k])+1)
		}
	}
	return nil
}

func checkLeaf(leaf *x509.Certificate, now time.Time) error {
	isForServers := len(leaf.ExtKeyUsage) == 0 ||
		slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth) || slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageAny)

	switch {
	case now.After(leaf.NotAfter):
		return fmt.Errorf("the certificate expired at %s; get a new one from its CA", leaf.NotAfter.UTC().Format(time.RFC3339))
	case now.Add(clockSkew).Before(leaf.NotBefore):
		return fmt.Errorf("the certificate is not valid before %s; supply it then, or check the node's clock", leaf.NotBefore.UTC().Format(time.RFC3339))
	case !isForServers:
		return errors.New("the certificate is not for TLS servers; get one with the extended key usage serverAuth")
	case len(leaf.DNSNames) == 0 && len(leaf.IPAddresses) == 0:
		return errors.New("the certificate has no subject alternative names, and clients ignore its common name; get one that lists the hosts")
	}
	return nil
}
