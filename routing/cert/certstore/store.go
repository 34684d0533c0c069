package certstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"iter"
	"log/slog"
	"sync/atomic"

	"github.com/pacelinehq/paceline/fsm"
)

// Cluster is what a [Store] needs of the cluster.
type Cluster interface {
	// State returns this node's state, which may be stale.
	State() *fsm.State
	// Watch yields the changes after an index; see [fsm.Cluster].
	Watch(ctx context.Context, from uint64) iter.Seq2[fsm.ChangeSet, error]
	// Confirmed reports whether a leader has confirmed this node's state since the node started.
	Confirmed() bool
	// OpenSecret returns a sealed value. It may wait for the cluster key until ctx ends.
	OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error)
}

// Config is what a [Store] is made of.
type Config struct {
	Cluster Cluster
	// ChallengesOnly opens no private keys. It is for a node without an HTTPS listener.
	ChallengesOnly bool
	Logger         *slog.Logger
}

// Store has the certificates and challenges of one node. Its lookups never block, and may be called concurrently.
type Store struct {
	cfg Config
	log *slog.Logger

	// The maps are by host. They are replaced, never changed.
	certificates atomic.Pointer[map[string]*certificate]
	challenges   atomic.Pointer[map[string]*challenge]
	failures     atomic.Pointer[map[string]failure]

	loaded atomic.Bool
}

// New returns an empty store. [Store.Load] and [Store.Run] fill it.
func New(cfg Config) *Store {
	s := &Store{cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("part", "certificates")}
	s.certificates.Store(&map[string]*certificate{})
	s.challenges.Store(&map[string]*challenge{})
	s.failures.Store(&map[string]failure{})
	return s
}

// Certificate returns the certificate of a host as services name it, or nil.
func (s *Store) Certificate(host string) *tls.Certificate {
	c := (*s.certificates.Load())[host]
	if c == nil {
		return nil
	}
	return c.pair
}

// Fingerprint returns that of a host's certificate, or "".
func (s *Store) Fingerprint(host string) string {
	c := (*s.certificates.Load())[host]
	if c == nil {
		return ""
	}
	return c.issued.Fingerprint
}

// HTTPChallenge returns the response to a host's HTTP-01 challenge, if it has that token.
func (s *Store) HTTPChallenge(host, token string) (keyAuthorization string, ok bool) {
	c := (*s.challenges.Load())[host]
	if c == nil || c.Type != fsm.ChallengeHTTP || c.Token != token {
		return "", false
	}
	return c.KeyAuthorization, true
}

// ALPNChallenge returns the certificate that answers a host's TLS-ALPN-01 challenge, or nil.
func (s *Store) ALPNChallenge(host string) *tls.Certificate {
	c := (*s.challenges.Load())[host]
	if c == nil {
		return nil
	}
	return c.pair
}

// ChallengeToken returns the token of a host's challenge of either type, or "".
func (s *Store) ChallengeToken(host string) string {
	c := (*s.challenges.Load())[host]
	if c == nil {
		return ""
	}
	return c.Token
}

// Loaded reports whether the store has tried every certificate of the cluster once. Later certificates, and keys that
// cannot be opened, do not change that: one host must not take a node out of its load balancer.
func (s *Store) Loaded() bool {
	if s.loaded.Load() {
		return true
	}

	// An unconfirmed state without certificates may still receive thousands.
	confirmed := s.cfg.Cluster.Confirmed()
	empty := s.cfg.Cluster.State().Certificates.Len() == 0
	if confirmed && empty {
		s.loaded.Store(true)
	}
	return empty
}
