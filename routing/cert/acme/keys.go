package acme

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"

	"github.com/pacelinehq/paceline/fsm"
)

// errUnreadable means that a value was sealed by another cluster, or is damaged.
var errUnreadable = errors.New("this cluster cannot decrypt it")

func (l *Loop) seal(ctx context.Context, name string, value []byte) (fsm.Sealed, error) {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()

	sealed, err := l.Cluster.SealSecret(ctx, name, value)
	if err != nil {
		return fsm.Sealed{}, clusterError{err}
	}
	return fsm.Sealed{Key: sealed.Key, Data: sealed.Sealed}, nil
}

// open returns a sealed value. Its error is errUnreadable, or a clusterError if this node cannot use the vault now.
func (l *Loop) open(ctx context.Context, secret *fsm.Secret) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()

	// Sealing fails only for want of the vault. After it, a failure is the value's.
	if _, err := l.seal(ctx, secret.Name, nil); err != nil {
		return nil, err
	}

	value, err := l.Cluster.OpenSecret(ctx, secret)
	switch {
	case err == nil:
		return value, nil
	case ctx.Err() != nil:
		return nil, clusterError{err}
	}
	return nil, errUnreadable
}

// newKey returns a sealed ECDSA P-256 key.
func (l *Loop) newKey(ctx context.Context, name string) (fsm.Sealed, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return fsm.Sealed{}, clusterError{err}
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return fsm.Sealed{}, clusterError{err}
	}
	return l.seal(ctx, name, der)
}

// openKey returns a private key. Its errors are those of open.
func (l *Loop) openKey(ctx context.Context, name string, sealed fsm.Sealed) (crypto.Signer, error) {
	der, err := l.open(ctx, sealed.AsSecret(name))
	if err != nil {
		return nil, err
	}

	key, _ := x509.ParsePKCS8PrivateKey(der)
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errUnreadable
	}
	return signer, nil
}

// dataKeys remembers which data keys the cluster has, until its vault changes.
type dataKeys struct {
	vaultRevision uint64
	unreadable    map[string]bool
}

// update opens one value for each data key that it has not tried yet.
func (d *dataKeys) update(ctx context.Context, l *Loop, s *fsm.State) error {
	vault, secured := s.NewestKey()
	if !secured {
		return nil
	}
	if d.unreadable == nil || vault.Revision != d.vaultRevision {
		d.vaultRevision = vault.Revision
		d.unreadable = map[string]bool{vault.DataKey: false}
	}

	// Accounts come first: if a damaged certificate made a working account look unreadable, it would be checked for ever.
	for _, account := range s.ACMEAccounts.All() {
		if err := d.try(ctx, l, fsm.AccountKeyName, account.Key); err != nil {
			return err
		}
	}
	for host, row := range s.Certificates.All() {
		if row.Current == nil {
			continue
		}
		if err := d.try(ctx, l, fsm.CertificateKeyName(host), row.Current.Key); err != nil {
			return err
		}
	}
	return nil
}

func (d *dataKeys) try(ctx context.Context, l *Loop, name string, value fsm.Sealed) error {
	if _, tried := d.unreadable[value.Key]; tried {
		return nil
	}

	_, err := l.open(ctx, value.AsSecret(name))
	if err != nil && !errors.Is(err, errUnreadable) {
		return err
	}
	d.unreadable[value.Key] = err != nil
	return nil
}
