package acme

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/cert/pemcert"
)

// worker carries out one task.
type worker struct {
	*leadership
	ca    *ca        // that of the plan; the leadership's own changes
	state *fsm.State // that of the plan
	task  Task
	// row is the host's row as of the plan, or of the worker's last command.
	row     *fsm.Certificate
	checkAt time.Time
}

// run returns an error if the task has ended without a recorded result.
func (w *worker) run(ctx context.Context) error {
	switch w.task.Kind {
	case Import:
		return w.importSecret(ctx)
	case Wait:
		return w.recordWait(ctx)
	case Prune:
		_, err := w.propose(ctx, fsm.PruneCertificates{Term: w.term})
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.ca.outdated, cancel)()

	switch w.task.Kind {
	case Register:
		return w.register(ctx)
	case Check:
		return w.checkRenewal(ctx)
	}
	return w.obtain(ctx)
}

// propose commits a command. It is bounded by itself, and not by the time that is left for the CA.
func (w *worker) propose(ctx context.Context, c fsm.Command) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()

	result, err := w.Cluster.Propose(ctx, c)
	if err != nil {
		return nil, clusterError{err}
	}
	return result.Value, nil
}

// commit proposes a command about the host's row, and notes the new row.
func (w *worker) commit(ctx context.Context, c fsm.Command) error {
	value, err := w.propose(ctx, c)
	if err != nil {
		return err
	}

	row, ok := value.(*fsm.Certificate)
	if !ok {
		return clusterError{fmt.Errorf("%s returned no row", c.Name())}
	}
	w.row = row
	return nil
}

// store commits a certificate, and then one more command. A node that restarts without a quorum applies only the
// entries that a later one shows to be committed, and in an idle cluster there may be no later one for days.
func (w *worker) store(ctx context.Context, c fsm.RecordCertificate) error {
	if err := w.commit(ctx, c); err != nil {
		return err
	}

	// Any command would do. If this one fails because the leader has changed, the new leader's first entry does.
	_, _ = w.propose(ctx, fsm.PruneCertificates{Term: w.term})
	return nil
}

func (w *worker) fence() fsm.CertificateFence {
	return fsm.CertificateFence{Term: w.term, Host: w.task.Host, Revision: w.row.Revision, Secret: w.task.Secret}
}

// isResult reports whether an error is one to record: not the cluster's, and not the end of the task's context.
func isResult(ctx context.Context, err error) bool {
	_, isOurs := errors.AsType[clusterError](err)
	return err != nil && !isOurs && ctx.Err() == nil
}

func (w *worker) recordWait(ctx context.Context) error {
	why := w.task.Why
	failure := fsm.CertificateFailure{Code: why.Code, Reason: why.Reason, Remedy: why.Remedy, At: w.Cluster.Now(), Waiting: true}
	if w.row.Failure != nil {
		failure.Count = w.row.Failure.Count
	}
	return w.commit(ctx, fsm.RecordCertificateFailure{Fence: w.fence(), Failure: failure})
}

// checkRenewal moves the renewal if the CA suggests another time. If the CA has no suggestion, the time stays.
func (w *worker) checkRenewal(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, w.timing.Task)
	defer cancel()

	var info acme.RenewalInfo
	leaf, err := leafOf(w.row.Current)
	if err == nil {
		info, err = w.ca.GetRenewalInfo(limited, leaf)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		w.Log.Debug("the CA has no renewal information", "host", w.task.Host, "error", plainText(err.Error()))
		w.checkAt = w.Cluster.Now().Add(time.Hour)
		return nil
	}

	renewAt := renewalTime(w.row.Current, &info)
	if renewAt.Sub(w.row.RenewAt).Abs() > time.Second {
		if err := w.commit(ctx, fsm.ScheduleRenewal{Fence: w.fence(), RenewAt: renewAt}); err != nil {
			return err
		}
		w.Log.Info("the CA has moved a renewal", "host", w.task.Host, "renew_at", renewAt, "explanation", plainText(info.ExplanationURL))
	}

	w.checkAt = nextCheck(&info, w.Cluster.Now())
	return nil
}

func leafOf(c *fsm.IssuedCertificate) (*x509.Certificate, error) {
	block, _ := pem.Decode([]byte(c.Chain))
	if block == nil {
		return nil, errors.New("the stored chain is not PEM")
	}
	return x509.ParseCertificate(block.Bytes)
}

// describe returns the public part of a bundle as the state holds it.
func describe(b *pemcert.Bundle) fsm.IssuedCertificate {
	const maxIssuer = 200

	issuer := b.Leaf.Issuer.CommonName
	if len(b.Leaf.Issuer.Organization) > 0 {
		issuer = b.Leaf.Issuer.Organization[0] + " " + issuer
	}

	sum := sha256.Sum256(b.Leaf.Raw)
	return fsm.IssuedCertificate{
		Chain: string(b.Chain), Fingerprint: hex.EncodeToString(sum[:]), Issuer: fmt.Sprintf("%.*s", maxIssuer, plainText(issuer)),
		NotBefore: b.Leaf.NotBefore.UTC(), NotAfter: b.Leaf.NotAfter.UTC(),
	}
}
