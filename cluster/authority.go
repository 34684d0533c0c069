package cluster

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Authority vouches for the nodes of a closed cluster towards clients: those that have a
// token know it by its mark, others have its certificate. Its key lies in the vault.
type Authority struct {
	Cert *x509.Certificate
	// Revision is that of the cluster key whose vault has it.
	Revision uint64
	key      *ecdsa.PrivateKey
}

const (
	authorityLife = 30 * 365 * 24 * time.Hour
	// CertificateLife is what browsers take.
	CertificateLife = 800 * 24 * time.Hour
	// skew is how wrong the clocks of clients may be.
	skew = 48 * time.Hour
)

// keptAuthority is an authority as it lies in the vault.
type keptAuthority struct {
	Cert []byte `json:"cert"`
	Key  []byte `json:"key"`
}

func newAuthority(now time.Time) (a keptAuthority, err error) {
	own, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return a, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "Paceline cluster " + rand.Text()[:6]},
		NotBefore: now.Add(-skew), NotAfter: now.Add(authorityLife),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
		PermittedDNSDomainsCritical: true, PermittedDNSDomains: []string{"localhost", fsm.InternalDomain},
	}
	if a.Cert, err = certificate(template, template, own, own); err != nil {
		return a, err
	}
	a.Key, err = own.Bytes()
	return a, err
}

func certificate(template, parent *x509.Certificate, of, by *ecdsa.PrivateKey) (der []byte, err error) {
	if template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return nil, err
	}
	return x509.CreateCertificate(rand.Reader, template, parent, of.Public(), by)
}

func (k keptAuthority) open() (a *Authority, err error) {
	a = &Authority{}
	if a.Cert, err = x509.ParseCertificate(k.Cert); err != nil {
		return nil, err
	}
	a.key, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), k.Key)
	return a, err
}

// Issue returns a certificate for a node that is reached at some addresses and names.
// Those that the authority may not vouch for are left out.
func (a *Authority) Issue(key *ecdsa.PrivateKey, node string, hosts []string, now time.Time) ([]byte, error) {
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: node}, DNSNames: []string{"localhost", node + "." + fsm.InternalDomain},
		NotBefore: now.Add(-skew), NotAfter: now.Add(CertificateLife - skew),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil && !ip.IsUnspecified() {
			template.IPAddresses = append(template.IPAddresses, ip)
		}
	}
	return certificate(template, a.Cert, key, a.key)
}
