package acme

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/cert/pemcert"
)

// reimportDelay is the time after which a refused secret is read again.
const reimportDelay = time.Minute

// importSecret copies a host's certificate from its secret into its row, or records why it cannot.
func (w *worker) importSecret(ctx context.Context) error {
	secret, exists := w.state.Secrets.Get(w.task.Secret)
	if !exists {
		return w.refuseSecret(ctx, "", errors.New("it does not exist"))
	}

	hash := fsm.SecretHash(secret)
	bundle, err := w.readSecret(ctx, secret)
	if isResult(ctx, err) {
		return w.refuseSecret(ctx, hash, err)
	}
	if err != nil {
		return err
	}

	issued := describe(bundle)
	issued.Key, err = w.seal(ctx, fsm.CertificateKeyName(w.task.Host), bundle.Key)
	if err != nil {
		return err
	}
	if err := w.store(ctx, fsm.RecordCertificate{Fence: w.fence(), Certificate: issued, SecretHash: hash}); err != nil {
		return err
	}

	w.Metrics.imports.WithLabelValues(resultOK).Inc()
	w.Log.Info("imported a certificate", "host", w.task.Host, "secret", secret.Name, "expires", issued.NotAfter)
	return nil
}

func (w *worker) readSecret(ctx context.Context, secret *fsm.Secret) (*pemcert.Bundle, error) {
	value, err := w.open(ctx, secret)
	if err != nil {
		return nil, err
	}

	bundle, err := readBundle(value, w.task.Host, w.Cluster.Now())
	if err != nil {
		return nil, err
	}
	return bundle, bundle.KeepIssuers(w.importedChain(), w.Cluster.Now())
}

// importedChain returns the chain that this host, or else another, has got from an earlier value of the secret.
func (w *worker) importedChain() []byte {
	if c := w.row.Current; c != nil && c.Secret == w.task.Secret {
		return []byte(c.Chain)
	}
	for _, row := range w.state.Certificates.All() {
		if c := row.Current; c != nil && c.Secret == w.task.Secret {
			return []byte(c.Chain)
		}
	}
	return nil
}

// readBundle returns a chain and key in PEM if the nodes can serve them for a host now.
func readBundle(data []byte, host string, now time.Time) (*pemcert.Bundle, error) {
	bundle, err := pemcert.Parse(data, now)
	switch {
	case err != nil:
		return nil, err
	case !bundle.Covers(host):
		return nil, fmt.Errorf("the certificate is not valid for %s", host)
	case len(bundle.Chain) > fsm.MaxChain:
		return nil, fmt.Errorf("the chain is longer than %d bytes", fsm.MaxChain)
	}
	return bundle, nil
}

// refuseSecret records what is wrong with a secret, unless the row says so already.
func (w *worker) refuseSecret(ctx context.Context, hash string, cause error) error {
	now := w.Cluster.Now()
	w.checkAt = now.Add(reimportDelay)

	failure := fsm.CertificateFailure{
		Code: fsm.FailureBadSecret, Reason: plainText(fmt.Sprintf("secret %s is not usable: %v", w.task.Secret, cause)), At: now, Count: 1,
		Remedy: fmt.Sprintf("store a valid chain and its key: cat fullchain.pem privkey.pem | paceline secret set %s", w.task.Secret),
	}
	if last := w.row.Failure; last != nil && last.Reason == failure.Reason && w.row.SecretHash == hash {
		return nil
	}
	if err := w.commit(ctx, fsm.RecordCertificateFailure{Fence: w.fence(), Failure: failure, SecretHash: hash}); err != nil {
		return err
	}

	w.Metrics.imports.WithLabelValues(resultError).Inc()
	w.Log.Warn("cannot import a certificate", "host", w.task.Host, "reason", failure.Reason)
	return nil
}
