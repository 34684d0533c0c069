package fsm

import "time"

// Maintenance makes the proxies respond to a group's requests with 503. It is not part of the group, so that a deploy
// does not end it. It requires feature level 11.
type Maintenance struct {
	Group string `json:"group"`
	// Page is the HTML that browsers get; by default the service's error page, or a built-in one.
	Page string `json:"page,omitempty"`
	// RetryAfter is the value of the Retry-After header; 1m by default.
	RetryAfter Duration `json:"retryAfter,omitzero"`
	// Since is when the maintenance began.
	Since    time.Time `json:"since,omitzero"`
	Revision uint64    `json:"revision,omitempty"`
}

// TableMaintenances is the name of [State.Maintenances] in a [Change].
const TableMaintenances = "maintenances"

var maintenanceTable = tableSpec[Maintenance]{
	Name: TableMaintenances, Noun: "maintenance", Key: func(m *Maintenance) string { return m.Group },
}

func (m *Maintenance) revision() *uint64 { return &m.Revision }
