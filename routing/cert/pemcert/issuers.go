package pemcert

import (
	"bytes"
	"crypto/x509"
	"errors"
	"slices"
	"time"
)

// ErrDropsIntermediate means that clients which accept the present certificate could not verify the new one.
var ErrDropsIntermediate = errors.New("it lacks its issuer's certificate, which the present chain has and clients need; " +
	"use fullchain.pem instead of cert.pem, or if a root has signed it, append that root")

// KeepIssuers prepares a renewal of the present chain, in PEM. If the bundle lacks the certificate that has signed its
// leaf, it gets the issuers of that chain. If those have not signed it either, the error is [ErrDropsIntermediate], unless
// the chain has expired.
func (b *Bundle) KeepIssuers(present []byte, now time.Time) error {
	hasSigned := func(issuer *x509.Certificate) bool {
		return now.Before(issuer.NotAfter) && issuer.CheckSignature(b.Leaf.SignatureAlgorithm, b.Leaf.RawTBSCertificate, b.Leaf.Signature) == nil
	}
	old := parseChain(present)
	if len(old) < 2 || isSelfIssued(b.Leaf) || slices.ContainsFunc(parseChain(b.Chain), hasSigned) {
		return nil
	}

	switch at := slices.IndexFunc(old[1:], hasSigned); {
	case at >= 0:
		b.Chain = encode(append([]*x509.Certificate{b.Leaf}, old[1+at:]...))
	case now.Before(old[0].NotAfter) && !isSelfIssued(old[1]):
		return ErrDropsIntermediate
	}
	return nil
}

// LacksIssuer reports whether a chain in PEM is one certificate that another has issued. Only clients that trust that very
// issuer can verify it.
func LacksIssuer(chain []byte) bool {
	certificates := parseChain(chain)
	return len(certificates) == 1 && !isSelfIssued(certificates[0])
}

func isSelfIssued(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, c.RawSubject) }

// parseChain returns nil for a text that is no chain.
func parseChain(text []byte) []*x509.Certificate {
	blocks, _ := readBlocks(text)
	chain, _ := readCertificates(blocks)
	return chain
}
