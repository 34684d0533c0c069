package nodereport

import (
	"time"

	"github.com/pacelinehq/paceline/internal/sys/connlimit"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/routing/proxy"
)

// Proxy adds the findings of a node's proxy. now is the cluster's time.
func Proxy(r *diagnosis.Report, p *proxy.Proxy, now time.Time) {
	r.Clients, r.Owners = p.Clients(), p.Owners()
	r.RefusingLogins = p.GroupsRefusingLogins()

	if o, isShedding := p.Overload(); isShedding {
		r.Shedding = &diagnosis.Shedding{Since: now.Add(-o.Age), IsRefusing: o.IsRefusing, IsMemory: o.IsMemory, Group: o.Group, IsOneClient: o.Client.IsValid()}
	}
}

// Port adds a port if it has lately reached its limit of connections. now is the cluster's time.
func Port(r *diagnosis.Report, name string, u connlimit.Usage, now time.Time) {
	if !u.CrowdedSince.IsZero() {
		since := now.Add(-time.Since(u.CrowdedSince))
		r.CrowdedPorts = append(r.CrowdedPorts, diagnosis.CrowdedPort{Name: name, Limit: u.Max, Since: since, IsFull: u.IsFull})
	}
}
