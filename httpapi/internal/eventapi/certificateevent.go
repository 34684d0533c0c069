package eventapi

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// certificateEvent reports a new certificate or a failure. The steps of an order are no events.
func certificateEvent(c fsm.Change, row *fsm.Certificate) (client.Event, bool) {
	old, _ := c.Old().(*fsm.Certificate)
	if old == nil {
		old = &fsm.Certificate{}
	}

	var e client.Event
	switch {
	case c.Removed():
		e.Type = "certificate.removed"
		e.Message = fmt.Sprintf("certificate for %s was removed", row.Host)
		return e, row.Current != nil
	case row.Current != nil && (old.Current == nil || old.Current.Fingerprint != row.Current.Fingerprint):
		e.Type = "certificate.issued"
		source := "issued by " + row.Current.Issuer
		if row.Current.Secret != "" {
			e.Type = "certificate.imported"
			source = "imported from secret " + row.Current.Secret
		}
		e.Message = fmt.Sprintf("certificate for %s was %s; it expires at %s", row.Host, source, row.Current.NotAfter.UTC().Format(time.RFC3339))
	case isNewFailure(old.Failure, row.Failure):
		e.Type = "certificate.failed"
		e.Message = fmt.Sprintf("certificate for %s could not be obtained: %s", row.Host, row.Failure.Reason)
	}
	return e, e.Type != ""
}

func isNewFailure(old, failure *fsm.CertificateFailure) bool {
	return failure != nil && !failure.Waiting && (old == nil || !old.At.Equal(failure.At))
}

func acmeAccountEvent(c fsm.Change, account *fsm.ACMEAccount) (client.Event, bool) {
	old, _ := c.Old().(*fsm.ACMEAccount)
	if old == nil {
		old = &fsm.ACMEAccount{}
	}
	if c.Removed() || !isNewFailure(old.Failure, account.Failure) {
		return client.Event{}, false
	}
	return client.Event{Type: "acme.failed", Message: "no certificates can be ordered: " + account.Failure.Reason}, true
}
