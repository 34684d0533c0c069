package credentials

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// fileCertificate holds what the node shows to clients. It stays the same over restarts,
// as browsers remember it.
const fileCertificate = "keys/api.pem"

// certificateWait is how long a client may wait for a node that has just started.
const certificateWait = 3 * time.Second

// Certificates are what a node presents to its clients: the certificates of --api-cert and --traffic-cert,
// and one that the cluster's CA has signed.
type Certificates struct {
	cfg     *config.Config
	cluster *cluster.Cluster
	log     *slog.Logger

	given   atomic.Pointer[tls.Certificate] // of --api-cert
	own     atomic.Pointer[ownCertificate]
	traffic atomic.Pointer[tls.Certificate] // of --traffic-cert
	// issuing is held by the one that makes a new one.
	issuing chan struct{}
}

// NewCertificates returns the certificates of a node. It reads no file; see [Certificates.Load].
func NewCertificates(cfg *config.Config, c *cluster.Cluster, log *slog.Logger) *Certificates {
	return &Certificates{cfg: cfg, cluster: c, log: log, issuing: make(chan struct{}, 1)}
}

// ownCertificate is one that the cluster's authority has signed.
type ownCertificate struct {
	*tls.Certificate
	revision uint64 // of the cluster key whose vault had the authority
}

// clientTLS is how clients of other machines are spoken to, nil if they cannot be.
func (c *Certificates) clientTLS(protocols ...string) *tls.Config {
	if !c.cluster.HasKey() && c.cfg.APICert == "" {
		return nil
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: protocols, GetCertificate: c.certificate}
}

// certificate returns that of --api-cert, or one that the cluster's authority has signed:
// clients with a token of this cluster ask for it by a name of the internal domain.
func (c *Certificates) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if given := c.given.Load(); given != nil && (hello.ServerName != fsm.InternalName || !c.cluster.Closed()) {
		return given, nil
	}
	if own := c.newestCertificate(); own != nil {
		return own, nil
	}
	ctx, cancel := context.WithTimeout(hello.Context(), certificateWait)
	defer cancel()
	select {
	case c.issuing <- struct{}{}:
		defer func() { <-c.issuing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if own := c.newestCertificate(); own != nil { // another client has waited for it
		return own, nil
	}
	authority, err := c.cluster.Authority(ctx)
	if err != nil {
		return nil, err
	}
	own, err := c.issue(authority)
	if err != nil {
		return nil, err
	}
	c.own.Store(&ownCertificate{own, authority.Revision})
	return own, nil
}

// newestCertificate returns the node's own; nil if it has none, or an old one.
func (c *Certificates) newestCertificate() *tls.Certificate {
	own := c.own.Load()
	newest, closed := c.cluster.State().NewestKey()
	if own == nil || !closed || newest.Revision != own.revision || !c.cluster.Now().Before(halfLife(own.Leaf)) {
		return nil
	}
	return own.Certificate
}

// halfLife is when a certificate is renewed.
func halfLife(c *x509.Certificate) time.Time { return c.NotBefore.Add(c.NotAfter.Sub(c.NotBefore) / 2) }

// issue returns the certificate that is kept, or makes another if that does not fit.
func (c *Certificates) issue(authority *cluster.Authority) (*tls.Certificate, error) {
	path := filepath.Join(c.cfg.DataDir, fileCertificate)
	hosts := c.apiHosts()
	if b, err := os.ReadFile(path); err == nil { //archtest:ok the node wrote it
		kept, err := tls.X509KeyPair(b, b)
		if err == nil && len(kept.Certificate) == 2 && bytes.Equal(kept.Certificate[1], authority.Cert.Raw) &&
			c.cluster.Now().Before(halfLife(kept.Leaf)) && covers(kept.Leaf, hosts) {
			return &kept, nil
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	der, err := authority.Issue(key, c.cfg.Name, hosts, c.cluster.Now())
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	for _, block := range []*pem.Block{
		{Type: "PRIVATE KEY", Bytes: private}, {Type: "CERTIFICATE", Bytes: der}, {Type: "CERTIFICATE", Bytes: authority.Cert.Raw},
	} {
		if err := pem.Encode(&b, block); err != nil {
			return nil, err
		}
	}
	if err := durable.WriteFile(path, b.Bytes()); err != nil {
		c.log.Warn("cannot save the API certificate; browsers will see a new one after a restart", "error", err)
	}
	made, err := tls.X509KeyPair(b.Bytes(), b.Bytes())
	return &made, err
}

func covers(c *x509.Certificate, hosts []string) bool {
	for _, host := range hosts {
		if net.ParseIP(host) != nil && c.VerifyHostname(host) != nil {
			return false
		}
	}
	return true
}

// apiHosts are the addresses that clients may know the node by.
func (c *Certificates) apiHosts() []string {
	hosts := []string{"127.0.0.1", "::1"}
	for _, addr := range []string{c.cfg.AdvertisedAPI(), c.cfg.APIAddr} {
		host, _, _ := net.SplitHostPort(addr)
		if ip := net.ParseIP(host); ip != nil && !ip.IsUnspecified() {
			hosts = append(hosts, host)
		}
	}
	hosts = append(hosts, c.cfg.InstanceHost())
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// Load reads the files of --api-cert again. On an error the certificate in
// force stays.
func (c *Certificates) Load() error {
	if c.cfg.APICert == "" {
		return nil
	}
	pair, err := readKeyPair(c.cfg.APICert, c.cfg.APIKey)
	if err != nil {
		return fsm.Errorf(fsm.Invalid, "API certificate", c.cfg.APICert, "cannot be used: %v", err).
			WithHint("--api-cert and --api-key must be PEM files of a certificate and its matching private key")
	}
	return replace(&c.given, &pair, "API certificate", c.cfg.APICert)
}

// LoadTraffic reads the files of --traffic-cert again. On an error the certificate in force stays.
func (c *Certificates) LoadTraffic() error {
	if c.cfg.TrafficCert == "" || c.cfg.TrafficAddr == config.Off {
		return nil
	}

	pair, err := readKeyPair(c.cfg.TrafficCert, c.cfg.TrafficKey)
	if err != nil {
		return fsm.Errorf(fsm.Invalid, "traffic certificate", c.cfg.TrafficCert, "cannot be used: %v", err).
			WithHint("--traffic-cert and --traffic-key must be PEM files of a certificate and its matching private key")
	}
	return replace(&c.traffic, &pair, "traffic certificate", c.cfg.TrafficCert)
}

// readKeyPair reads the PEM files of a certificate and its key.
func readKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := textfile.ReadKeyFile(certFile, textfile.MaxKeyFile)
	if err != nil {
		return tls.Certificate{}, err
	}

	key, err := textfile.ReadKeyFile(keyFile, textfile.MaxKeyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// replace puts a certificate in force, unless it has expired and the one in force has not.
func replace(inForce *atomic.Pointer[tls.Certificate], next *tls.Certificate, what, file string) error {
	hasExpired := func(pair *tls.Certificate) bool { return pair.Leaf != nil && time.Now().After(pair.Leaf.NotAfter) }

	old := inForce.Load()
	if old != nil && !hasExpired(old) && hasExpired(next) {
		return fsm.Errorf(fsm.Invalid, what, file, "expired on %s", next.Leaf.NotAfter.UTC().Format(time.DateOnly)).
			WithHint("replace the files with those of a renewed certificate")
	}

	inForce.Store(next)
	return nil
}

// TrafficTLS returns the TLS settings of the traffic port. Each handshake gets the certificate that
// [Certificates.LoadTraffic] has read last.
func (c *Certificates) TrafficTLS() *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.traffic.Load(), nil },
	}
}

// Authority returns the certificate of the cluster's CA.
func (c *Certificates) Authority(ctx context.Context) (*x509.Certificate, error) {
	a, err := c.cluster.Authority(ctx)
	if err != nil {
		return nil, err
	}
	return a.Cert, nil
}
