package proxy

import (
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/routing/internal/retry"
)

// HoldLostConnections keeps a slow machine from confirming lost connections.
func (p *Proxy) HoldLostConnections() { p.timing.crashNotice = time.Hour }

// ConfirmLostConnections does now what the janitor does after its wait.
func (p *Proxy) ConfirmLostConnections(group string) {
	p.plans.targets()[group].compared.confirmLostConnections(p.clock.Now())
}

// Counter returns a function that does what a comparison adds to a request.
func (p *Proxy) Counter(group string) func() {
	t := p.plans.targets()[group]
	k := &picker{party: &party{p: p}, t: t, up: t.ups[0]}
	return func() { t.compared.record(k, retry.Answered, http.StatusOK, 20*time.Millisecond) }
}
