package acme

import (
	"context"
	"crypto"
	"encoding/base64"
	"errors"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// errDeactivated means that the CA knows the account's key, but no longer accepts it.
var errDeactivated = errors.New("the CA has deactivated the account")

// register brings the account at the CA in line with the settings, and records its URL or the failure.
func (w *worker) register(ctx context.Context) error {
	account := &fsm.ACMEAccount{Directory: w.ca.Directory}
	if stored, exists := w.state.ACMEAccounts.Get(w.ca.Directory); exists {
		*account = *stored
	}

	key, err := w.openKey(ctx, fsm.AccountKeyName, account.Key)
	switch {
	case err == nil && account.Exposed && account.URL != "":
		return w.replaceExposedKey(ctx, account, key)
	case errors.Is(err, errUnreadable) && account.Exposed && account.URL != "":
		w.warnOfOpenAccount(account.URL, err)
		return w.replaceAccountKey(ctx, account)
	case errors.Is(err, errUnreadable), needsNewBinding(account, w.ca.settings), account.Exposed && account.URL == "":
		return w.replaceAccountKey(ctx, account)
	case err != nil:
		return err
	}

	limited, cancel := context.WithTimeout(ctx, w.timing.Task)
	defer cancel()
	limited, retryAfter := withRetryAfter(limited)

	err = w.syncAccount(limited, account, key)
	switch {
	case errors.Is(err, errDeactivated):
		w.Log.Warn("the CA has deactivated the ACME account; registering a new one", "account", plainText(account.URL))
		return w.replaceAccountKey(ctx, account)
	case isResult(ctx, err):
		return w.failAccount(ctx, account, err, retryAfter.get())
	case err != nil:
		return err
	}

	account.Failure = nil
	if _, err := w.propose(ctx, fsm.RecordACMEAccount{Term: w.term, Account: *account}); err != nil {
		return err
	}

	w.Metrics.registrations.WithLabelValues(resultOK).Inc()
	w.Log.Info("the ACME account is ready", "account", plainText(account.URL))
	return nil
}

// replaceAccountKey commits a new key, which the next task registers. A leader that dies after registering it then
// leaves no account behind.
func (w *worker) replaceAccountKey(ctx context.Context, old *fsm.ACMEAccount) error {
	key, err := w.newKey(ctx, fsm.AccountKeyName)
	if err != nil {
		return err
	}

	account := fsm.ACMEAccount{Directory: old.Directory, Key: key, Revision: old.Revision}
	_, err = w.propose(ctx, fsm.RecordACMEAccount{Term: w.term, Account: account})
	return err
}

func (w *worker) failAccount(ctx context.Context, account *fsm.ACMEAccount, cause error, retryAfter time.Time) error {
	history := attempt{now: w.Cluster.Now(), last: account.Failure, retryAfter: retryAfter}
	if account.Failure != nil {
		history.refusals = account.Failure.Count
	}

	failure := judge(cause, "").failure(history)
	account.Failure = &failure
	if _, err := w.propose(ctx, fsm.RecordACMEAccount{Term: w.term, Account: *account}); err != nil {
		return err
	}

	w.Metrics.registrations.WithLabelValues(resultError).Inc()
	w.Log.Warn("cannot use the ACME account", "code", failure.Code, "reason", failure.Reason, "retry_at", failure.RetryAt)
	return nil
}

// syncAccount looks the key up at the CA, registers it if the CA does not know it (any more), and updates the contact
// address. It notes in account what it has achieved, also if it fails later.
func (w *worker) syncAccount(ctx context.Context, account *fsm.ACMEAccount, key crypto.Signer) error {
	settings := w.ca.settings

	found, err := w.ca.GetAccount(ctx, acme.Account{PrivateKey: key})
	switch {
	case isDeactivated(found, err) && account.URL != "":
		return errDeactivated
	case hasProblemType(err, acme.ProblemTypeAccountDoesNotExist):
		account.URL = ""
		found, err = w.newAccount(ctx, key)
	}
	if err != nil {
		return err
	}
	if found.Location == "" || len(found.Location) > fsm.MaxACMEURL {
		return errors.New("the account has no usable URL")
	}

	if account.URL == "" {
		account.EABKeyID = settings.EABKeyID
		account.Email = settings.Email
	}
	account.URL = found.Location
	if account.Email == settings.Email {
		return nil
	}

	if _, err := w.ca.UpdateAccount(ctx, acme.Account{PrivateKey: key, Location: account.URL, Contact: contactOf(settings)}); err != nil {
		return err
	}
	account.Email = settings.Email
	return nil
}

// isDeactivated reports whether the lookup of an account shows that the CA no longer accepts it.
func isDeactivated(found acme.Account, err error) bool {
	return hasProblemType(err, acme.ProblemTypeUnauthorized) || found.Status == acme.StatusDeactivated || found.Status == acme.StatusRevoked
}

func (w *worker) newAccount(ctx context.Context, key crypto.Signer) (acme.Account, error) {
	settings := w.ca.settings
	account := acme.Account{PrivateKey: key, Contact: contactOf(settings), TermsOfServiceAgreed: true}

	if settings.EABKey != nil {
		macKey, err := w.openEABKey(ctx)
		if err != nil {
			return account, err
		}
		if err := account.SetExternalAccountBinding(ctx, w.ca.Client, acme.EAB{KeyID: settings.EABKeyID, MACKey: macKey}); err != nil {
			return account, err
		}
	}
	return w.ca.NewAccount(ctx, account)
}

// openEABKey returns the MAC key in base64url without padding. Some CAs hand it out in plain base64.
func (w *worker) openEABKey(ctx context.Context) (string, error) {
	value, err := w.open(ctx, w.ca.settings.EABKey.AsSecret(fsm.EABKeyName))
	if errors.Is(err, errUnreadable) {
		return "", settingsError{errors.New("the key of the external account binding was encrypted by another cluster")}
	}
	if err != nil {
		return "", err
	}

	text, err := textfile.KeyText(value, "the key of the external account binding")
	if err != nil {
		return "", settingsError{err}
	}

	macKey := strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(strings.TrimSpace(string(text)))
	if _, err := base64.RawURLEncoding.DecodeString(macKey); err != nil {
		return "", settingsError{errors.New("the key of the external account binding is not base64url")}
	}
	return macKey, nil
}

func contactOf(settings *fsm.ACMESettings) []string {
	if settings.Email == "" {
		return nil
	}
	return []string{"mailto:" + settings.Email}
}

// doubtAccount holds back all orders until the account has been checked, which happens at once.
func (w *worker) doubtAccount(ctx context.Context, url string, v verdict) error {
	stored, exists := w.Cluster.State().ACMEAccounts.Get(w.ca.Directory)
	if !exists || stored.URL != url || (stored.Failure != nil && !isContactProblem(stored.Failure.Code)) {
		return nil
	}

	account := *stored
	account.Failure = &fsm.CertificateFailure{Code: v.code, Reason: v.reason, Remedy: v.remedy, At: w.Cluster.Now()}
	_, err := w.propose(ctx, fsm.RecordACMEAccount{Term: w.term, Account: account})
	if fsm.KindOf(err) == fsm.StaleRevision { // another worker was faster
		return nil
	}
	return err
}
