package acme

import (
	"context"
	"crypto"
	"errors"
	"net/http"

	"github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/fsm"
)

// replaceExposedKey takes one step towards an account that the exposed key cannot use. A rollover (RFC 8555, 7.3.5) keeps
// the account's external binding and CAA records. Its next key is committed first, so any leader can continue.
func (w *worker) replaceExposedKey(ctx context.Context, account *fsm.ACMEAccount, old crypto.Signer) error {
	var next crypto.Signer
	err := errUnreadable
	if account.NextKey != nil {
		next, err = w.openKey(ctx, fsm.AccountKeyName, *account.NextKey)
	}
	if errors.Is(err, errUnreadable) {
		return w.commitNextKey(ctx, account)
	}
	if err != nil {
		return err
	}

	limited, cancel := context.WithTimeout(ctx, w.timing.Task)
	defer cancel()
	limited, retryAfter := withRetryAfter(limited)

	exposed := acme.Account{Location: account.URL, PrivateKey: old}
	found, err := w.ca.GetAccount(limited, acme.Account{PrivateKey: next})
	if isRefusal(err) {
		found, err = w.adoptKey(limited, account, exposed, next)
	}
	if err == nil && (found.Location == "" || len(found.Location) > fsm.MaxACMEURL) {
		err = errors.New("the account has no usable URL")
	}
	if err == nil && found.Location != account.URL {
		err = w.deactivate(limited, exposed)
	}
	if isResult(ctx, err) {
		return w.failAccount(ctx, account, err, retryAfter.get())
	}
	if err != nil {
		return err
	}

	if found.Location != account.URL {
		w.Log.Warn("the CA has not changed the key, so the cluster has a new ACME account; update CAA records that name the old one",
			"old", plainText(account.URL), "account", plainText(found.Location))
		account.URL, account.Email, account.EABKeyID = found.Location, w.ca.settings.Email, w.ca.settings.EABKeyID
	}
	keys, _ := w.state.NewestKey()
	account.Key = *account.NextKey
	account.NextKey = nil
	account.Exposed = account.Key.Key != keys.DataKey // another reset may have come meanwhile
	account.Failure = nil
	if _, err := w.propose(ctx, fsm.RecordACMEAccount{Term: w.term, Account: *account}); err != nil {
		return err
	}

	w.Log.Info("replaced the key of the ACME account", "account", plainText(account.URL))
	return nil
}

func (w *worker) commitNextKey(ctx context.Context, account *fsm.ACMEAccount) error {
	key, err := w.newKey(ctx, fsm.AccountKeyName)
	if err != nil {
		return err
	}

	account.NextKey = &key
	_, err = w.propose(ctx, fsm.RecordACMEAccount{Term: w.term, Account: *account})
	return err
}

// adoptKey returns an account with the next key: the exposed one after a rollover, or else a new one.
func (w *worker) adoptKey(ctx context.Context, stored *fsm.ACMEAccount, exposed acme.Account, next crypto.Signer) (acme.Account, error) {
	directory, err := w.ca.GetDirectory(ctx)
	if err != nil {
		return exposed, err
	}
	if directory.KeyChange == "" || needsNewBinding(stored, w.ca.settings) {
		return w.newAccount(ctx, next)
	}

	rolled, err := w.ca.AccountKeyRollover(ctx, exposed, next)
	if err == nil || (!isRefusal(err) && !isHopeless(stored.Failure, err)) {
		return rolled, err
	}

	// acmez repeats a request whose response was lost, and the CA refuses the second one.
	found, err := w.ca.GetAccount(ctx, acme.Account{PrivateKey: next})
	if isRefusal(err) {
		return w.newAccount(ctx, next)
	}
	return found, err
}

// deactivate closes the exposed account. A refusal must not hold up the renewals, so it is only logged.
func (w *worker) deactivate(ctx context.Context, exposed acme.Account) error {
	exposed.Status = acme.StatusDeactivated
	_, err := w.ca.UpdateAccount(ctx, exposed)
	if isRefusal(err) {
		w.warnOfOpenAccount(exposed.Location, err)
		return nil
	}
	return err
}

func (w *worker) warnOfOpenAccount(url string, cause error) {
	w.Log.Warn("cannot close the exposed ACME account; unless it is closed already, somebody else may control it, so ask the CA to close it",
		"account", plainText(url), "reason", plainText(cause.Error()))
}

// isRefusal reports whether the CA has said that it will not do something, or cannot: step-ca changes no keys. New terms
// of service are no reason to give up an account.
func isRefusal(err error) bool {
	problem, is := problemOf(err)
	switch {
	case !is || problem.Type == acme.ProblemTypeUserActionRequired:
		return false
	case problem.Status == http.StatusNotImplemented, codeOf(problem.Type) == "notImplemented":
		return true
	}
	return problem.Type == acme.ProblemTypeAccountDoesNotExist || judge(err, "").refused
}

// isHopeless reports whether a rollover has got an unusable response again and again, as from a proxy in front of the CA.
func isHopeless(last *fsm.CertificateFailure, err error) bool {
	const attempts = 3
	return last != nil && last.Count >= attempts && judge(err, "").code == fsm.FailureBadResponse
}
