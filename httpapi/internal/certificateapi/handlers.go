// Package certificateapi serves the certificates of HTTPS hosts, and the ACME settings.
package certificateapi

import (
	"context"

	"github.com/pacelinehq/paceline/fsm"
)

// Deps lists everything that the handlers need besides the request.
type Deps struct {
	Secrets Secrets            // may be nil
	Served  ServedCertificates // may be nil
}

// Handlers serves the routes of this package.
type Handlers struct {
	deps Deps
}

// New returns the handlers. It resolves missing and optional dependencies.
func New(deps Deps) *Handlers {
	if deps.Served == nil {
		deps.Served = noneServed{}
	}
	return &Handlers{deps: deps}
}

// Secrets seals and opens the key of an external account.
type Secrets interface {
	SealSecret(ctx context.Context, name string, value []byte) (fsm.PutSecret, error)
	OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error)
}

// noneServed stands in on a node that cannot ask the others.
type noneServed struct{}

func (noneServed) Fingerprints(context.Context, []string) map[string]map[string]string { return nil }
