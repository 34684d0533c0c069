package acme

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/cert/pemcert"
)

// ordering is one attempt to get a host's certificate. The CA's order says which step is next, so a resumed order
// takes the same path as a new one:
//
//	none -> place -> pending -> authorize -> ready -> finalize -> processing -> valid -> download
type ordering struct {
	*worker
	account acme.Account
	order   acme.Order
	// retryAfter is what the CA's last response has asked for.
	retryAfter *retryAfter
}

// obtain gets a certificate for the host and records it, or records the failure.
func (w *worker) obtain(ctx context.Context) error {
	stored, _ := w.state.ACMEAccounts.Get(w.ca.Directory)
	key, err := w.openKey(ctx, fsm.AccountKeyName, stored.Key)
	if err != nil {
		return err
	}

	limited, cancel := context.WithTimeout(ctx, w.timing.Task)
	defer cancel()
	limited, retryAfter := withRetryAfter(limited)

	o := &ordering{worker: w, account: acme.Account{Location: stored.URL, PrivateKey: key}, retryAfter: retryAfter}
	result, err := o.run(limited, isResumable(w.state, w.row.Order, stored, w.Cluster.Now()))
	if isResult(ctx, err) {
		return o.fail(ctx, err, retryAfter.get())
	}
	if err != nil {
		return err
	}

	if err := w.store(ctx, result); err != nil {
		return err
	}
	w.Metrics.orders.WithLabelValues(resultOK).Inc()
	w.Log.Info("obtained a certificate", "host", w.task.Host, "expires", result.Certificate.NotAfter, "renew_at", result.RenewAt)
	return nil
}

// run takes the order to its end, and returns the command that stores the certificate.
func (o *ordering) run(ctx context.Context, resume bool) (none fsm.RecordCertificate, err error) {
	if resume {
		o.order.Location = o.row.Order.URL
		err = o.refresh(ctx)
	}
	if !resume || isGone(err) {
		err = o.place(ctx)
	}

	if err == nil && o.order.Status == acme.StatusPending {
		err = o.authorize(ctx)
	}
	if err == nil {
		err = o.waitWhile(ctx, acme.StatusPending)
	}
	if err == nil && o.order.Status == acme.StatusReady {
		err = o.finalize(ctx)
	}
	if err == nil {
		err = o.waitWhile(ctx, acme.StatusProcessing)
	}

	switch {
	case err != nil:
		return none, o.excuseLag(err)
	case o.order.Status != acme.StatusValid:
		return none, o.explainInvalid(ctx)
	}

	result, err := o.download(ctx)
	return result, o.excuseLag(err)
}

// excuseLag keeps the order if the CA does not find a part of it: Let's Encrypt reads from replicas, which can lag.
// If the order is really gone, the next attempt places another.
func (o *ordering) excuseLag(err error) error {
	if _, isEnded := errors.AsType[orderError](err); isEnded || !isGone(err) || o.order.Location == "" {
		return err
	}
	return notYetError{reason: "the CA does not find a part of its order: " + err.Error(), remedy: remedyOutage}
}

// isGone reports whether the CA does not find an order, or a part of it.
func isGone(err error) bool {
	problem, is := problemOf(err)
	return is && problem.Status == http.StatusNotFound
}

func (o *ordering) refresh(ctx context.Context) (err error) {
	o.order, err = o.ca.GetOrder(ctx, o.account, acme.Order{Location: o.order.Location})
	return err
}

// waitWhile polls the order as long as it has a status.
func (o *ordering) waitWhile(ctx context.Context, status string) error {
	for n := 0; o.order.Status == status; n++ {
		if n > 0 || status == acme.StatusProcessing {
			if err := o.pause(ctx, n+1); err != nil {
				return fmt.Errorf("the order is still %s: %w", status, err)
			}
		}
		if err := o.refresh(ctx); err != nil {
			return err
		}
	}
	return nil
}

// place creates an order, and commits it with a new key.
func (o *ordering) place(ctx context.Context) error {
	key, err := o.newKey(ctx, fsm.CertificateKeyName(o.task.Host))
	if err != nil {
		return err
	}
	directory, err := o.ca.GetDirectory(ctx)
	if err != nil {
		return err
	}

	wanted := acme.Order{Identifiers: []acme.Identifier{{Type: "dns", Value: o.task.Host}}}
	if directory.RenewalInfo != "" && o.row.Current.IssuedBy(o.ca.Directory) {
		if leaf, err := leafOf(o.row.Current); err == nil {
			wanted.Replaces, _ = acme.ARIUniqueIdentifier(leaf) // empty if it has none
		}
	}

	release, err := o.takeTurn(ctx)
	if err != nil {
		return err
	}
	defer release()

	o.order, err = o.ca.NewOrder(ctx, o.account, wanted)
	if problem, is := problemOf(err); is && wanted.Replaces != "" && problem.Type != acme.ProblemTypeRateLimited {
		// A lost order has replaced the certificate already, or it is another account's. CAs differ in how they say so.
		wanted.Replaces = ""
		o.order, err = o.ca.NewOrder(ctx, o.account, wanted)
	}
	if err != nil {
		return err
	}
	if o.order.Location == "" || len(o.order.Location) > fsm.MaxACMEURL {
		return orderError{error: errors.New("the order has no usable URL")}
	}

	order := fsm.CertificateOrder{URL: o.order.Location, Account: o.account.Location, Key: key}
	if err := o.commit(ctx, fsm.RecordOrder{Fence: o.fence(), Order: order}); err != nil {
		return err
	}
	o.Metrics.placed.Inc()
	return nil
}

// takeTurn waits until no other new order is uncommitted. A turn ends by itself, so that a request which hangs does
// not hold up the other hosts.
func (o *ordering) takeTurn(ctx context.Context) (release func(), err error) {
	select {
	case o.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	end := sync.OnceFunc(func() { <-o.turn })
	timer := time.AfterFunc(o.timing.Turn, end)
	return func() {
		timer.Stop()
		end()
	}, nil
}

func (o *ordering) finalize(ctx context.Context) error {
	key, err := o.openKey(ctx, fsm.CertificateKeyName(o.task.Host), o.row.Order.Key)
	if err != nil {
		return endIfUnreadable(err)
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{o.task.Host}}, key)
	if err != nil {
		return orderError{error: err}
	}

	o.order, err = o.ca.FinalizeOrder(ctx, o.account, o.order, csr)
	if o.order.Status == acme.StatusInvalid {
		return nil // the order has the reason
	}
	if _, isProblem := problemOf(err); o.order.Status == acme.StatusProcessing && !isProblem {
		return nil // acmez has given up polling, which it does at a fixed rate
	}
	return err
}

func endIfUnreadable(err error) error {
	if errors.Is(err, errUnreadable) {
		return orderError{error: fmt.Errorf("the order's key is lost: %w", err)}
	}
	return err
}

// explainInvalid returns why an order has ended without a certificate.
func (o *ordering) explainInvalid(ctx context.Context) error {
	for _, url := range o.order.Authorizations {
		authz, err := o.ca.GetAuthorization(ctx, o.account, url)
		if err == nil && authz.Status == acme.StatusInvalid {
			return o.validationError(authz)
		}
	}

	if o.order.Error != nil {
		return orderError{error: *o.order.Error}
	}
	return orderError{error: fmt.Errorf("the order is %q, and the CA gave no reason", o.order.Status)}
}

// download fetches the certificate, and checks that it is for the host and the order's key, and valid now.
func (o *ordering) download(ctx context.Context) (none fsm.RecordCertificate, err error) {
	key, err := o.open(ctx, o.row.Order.Key.AsSecret(fsm.CertificateKeyName(o.task.Host)))
	if err != nil {
		return none, endIfUnreadable(err)
	}

	// acmez also asks for renewal information, with retries. When the time is over it returns the chain without.
	limited, cancel := context.WithTimeout(ctx, o.timing.Request)
	defer cancel()
	chains, err := o.ca.GetCertificateChain(limited, o.account, o.order.Certificate)
	if err != nil {
		return none, err
	}

	now := o.Cluster.Now()
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	bundle, err := readIssued(keyPEM, chains[0].ChainPEM, o.task.Host, now)
	if err != nil {
		return none, err
	}

	if err := o.keepIssuers(bundle, now); err != nil {
		return none, err
	}

	issued := describe(bundle)
	issued.ObtainedAt = now
	o.checkAt = nextCheck(chains[0].RenewalInfo, now)
	return fsm.RecordCertificate{Fence: o.fence(), Certificate: issued, RenewAt: renewalTime(&issued, chains[0].RenewalInfo)}, nil
}

// keepIssuers keeps a renewal without intermediates from replacing a certificate that works, until that is about to expire.
func (o *ordering) keepIssuers(bundle *pemcert.Bundle, now time.Time) error {
	current := o.row.Current
	if !current.IssuedBy(o.ca.Directory) {
		return nil
	}

	err := bundle.KeepIssuers([]byte(current.Chain), now)
	if err == nil || current.NotAfter.Sub(now) < current.NotAfter.Sub(current.NotBefore)/10 {
		return nil
	}
	return notYetError{reason: "the CA has sent the certificate without its issuer's, which clients need", remedy: remedyOutage}
}

// readIssued is readBundle for a chain from the CA. Its error ends the order, unless waiting helps.
func readIssued(key, chain []byte, host string, now time.Time) (*pemcert.Bundle, error) {
	data := slices.Concat(key, chain)
	bundle, err := readBundle(data, host, now)
	if err == nil {
		return bundle, nil
	}

	if leaf, leafErr := leafOf(&fsm.IssuedCertificate{Chain: string(chain)}); leafErr == nil && now.Before(leaf.NotBefore) {
		if _, err = readBundle(data, host, leaf.NotBefore); err == nil {
			return nil, notYetError{
				reason: "the CA has issued a certificate that is not valid before " + leaf.NotBefore.UTC().Format(time.RFC3339),
				remedy: "check the clocks of the nodes and the CA; the cluster uses the certificate once it is valid",
			}
		}
	}
	return nil, orderError{error: err}
}

// fail records a failed attempt with its back-off.
func (o *ordering) fail(ctx context.Context, cause error, retryAfter time.Time) error {
	history := attempt{now: o.Cluster.Now(), last: o.row.Failure, refusals: o.row.FailedOrders, retryAfter: retryAfter}
	if o.row.Current.IssuedBy(o.ca.Directory) {
		history.current = o.row.Current
	}

	v := judge(cause, o.task.Host)
	failure := v.failure(history)
	failure.Waiting = hasProblemType(cause, acme.ProblemTypeAccountDoesNotExist)
	if err := o.commit(ctx, fsm.RecordCertificateFailure{Fence: o.fence(), Failure: failure, OrderFailed: v.refused, Challenge: v.challenge}); err != nil {
		return err
	}

	o.Metrics.orders.WithLabelValues(resultOf(v)).Inc()
	o.Log.Warn("cannot obtain a certificate", "host", o.task.Host, "code", failure.Code, "reason", failure.Reason, "retry_at", failure.RetryAt)

	if v.doubtsAccount {
		return o.doubtAccount(ctx, o.account.Location, v)
	}
	return nil
}
