package certstore

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// openTimeout bounds the wait for the cluster key, which a node that has just joined may not have matched with its state.
const openTimeout = time.Second

// certificate is an issued certificate with its opened key.
type certificate struct {
	issued *fsm.IssuedCertificate
	pair   *tls.Certificate
}

// failure is why a host's current certificate is not served.
type failure struct{ fingerprint, reason string }

// loadCertificates opens the keys of new certificates, and drops the hosts that have none any more. It reports false
// if it gave up waiting for the cluster key, and so has not tried them all.
func (s *Store) loadCertificates(ctx context.Context, rows []*fsm.Certificate) (triedAll bool) {
	before := *s.certificates.Load()
	next := make(map[string]*certificate, len(rows))
	var outdated []*fsm.Certificate
	for _, row := range rows {
		if row.Current == nil {
			continue
		}

		last := before[row.Host]
		if last != nil {
			next[row.Host] = last
		}
		if last == nil || last.issued.Chain != row.Current.Chain {
			outdated = append(outdated, row)
		}
	}

	triedAll = true
	failures := map[string]failure{}
	for _, row := range outdated {
		opened, err := s.open(ctx, row.Host, row.Current)
		if err == nil {
			next[row.Host] = opened
			continue
		}
		if ctx.Err() != nil {
			return false
		}

		failures[row.Host] = s.failed(row, err, next[row.Host] != nil)
		if errors.Is(err, errNoClusterKey) { // the others would wait as long
			triedAll = false
			break
		}
	}

	s.certificates.Store(&next)
	s.failures.Store(&failures)
	return triedAll
}

// failed logs why a row's certificate cannot be loaded, unless the last pass has.
func (s *Store) failed(row *fsm.Certificate, err error, hasPrevious bool) failure {
	f := failure{fingerprint: row.Current.Fingerprint, reason: err.Error()}
	if (*s.failures.Load())[row.Host] == f {
		return f
	}

	if hasPrevious {
		s.log.Warn("cannot load a new certificate; serving the previous one, and will retry", "host", row.Host, "error", err)
	} else {
		s.log.Warn("cannot load a certificate; will retry", "host", row.Host, "error", err)
	}
	return f
}

var errNoClusterKey = errors.New("the node is still waiting for the cluster key")

// open returns a certificate with its private key, which it checks against the leaf.
func (s *Store) open(ctx context.Context, host string, issued *fsm.IssuedCertificate) (*certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()

	der, err := s.cfg.Cluster.OpenSecret(ctx, issued.Key.AsSecret(fsm.CertificateKeyName(host)))
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, errNoClusterKey
	}
	if err != nil {
		return nil, err
	}

	pair, err := tls.X509KeyPair([]byte(issued.Chain), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	if err != nil {
		return nil, err
	}
	return &certificate{issued: issued, pair: &pair}, nil
}
