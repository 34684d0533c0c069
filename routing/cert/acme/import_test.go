package acme_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

type pair struct{ chain, key []byte }

// selfSigned returns a certificate that expires after some days.
func selfSigned(t *testing.T, host string, days int) pair {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{host}, NotBefore: time.Now().AddDate(0, 0, -10), NotAfter: time.Now().AddDate(0, 0, days)}
	leaf, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	must(t, err)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)

	return pair{pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})}
}

func (c *cluster) supply(p pair) {
	put, err := c.SealSecret(c.t.Context(), "tls", slices.Concat(p.chain, p.key))
	must(c.t, err)
	c.Must(put)
}

func TestImportNeedsNoSettingsAndKeepsTheLastGood(t *testing.T) {
	c := newCluster(t, "c", nil)
	c.supply(selfSigned(t, "*.example.com", 30))
	c.Group("web", &fsm.Service{Hosts: []string{shop}, HTTPS: &fsm.HTTPS{Secret: "tls"}})
	c.start()
	first := c.certificate(shop, nil)

	for reason, bad := range map[string]pair{
		"does not match": {selfSigned(t, shop, 30).chain, selfSigned(t, shop, 30).key},
		"expired":        selfSigned(t, shop, -1),
		"not valid for":  selfSigned(t, "other.example.org", 30),
	} {
		c.supply(bad)
		c.until(reason, func() bool { return c.row(shop).Failure != nil && strings.Contains(c.row(shop).Failure.Reason, reason) })
		if c.row(shop).Current != first {
			t.Errorf("%s: the last good certificate is gone", reason)
		}
	}

	c.supply(selfSigned(t, shop, 60))
	c.certificate(shop, first)
	if c.row(shop).Failure != nil {
		t.Errorf("%+v", c.row(shop).Failure)
	}
}

func TestSwitchingToASecretAndBackCostsNoOrder(t *testing.T) {
	c := configured(t)
	c.serve("web", shop)
	c.start()
	ordered := c.certificate(shop, nil)

	c.supply(selfSigned(t, shop, 30))
	c.Group("web", &fsm.Service{Hosts: []string{shop}, HTTPS: &fsm.HTTPS{Secret: "tls"}})
	c.certificate(shop, ordered)
	c.serve("web", shop, "later.example.com")
	c.certificate("later.example.com", nil)

	if c.row(shop).Current != ordered {
		t.Error("the ACME certificate is not back")
	}
	c.expectOrders(shop, 1)
}
