package fsm

import "time"

// Maintenance makes the proxies respond to a group's requests with 503. It is not part of the group, so that a deploy
// does not end it.
type Maintenance struct {
	Group string `json:"group"`
	// Page is the HTML that browsers get; by default the service's error page, or a built-in one.
	Page string `json:"page,omitempty"`
	// RetryAfter is the value of the Retry-After header; 1m by default.
	RetryAfter Duration `json:"retryAfter,omitzero"`
	// Since is when the maintenance began.
	Since time.Time `json:"since,omitzero"`
	// Actor identifies who began it.
	Actor    string `json:"actor,omitempty"`
	Revision uint64 `json:"revision,omitempty"`
}

// TableMaintenances is the name of [State.Maintenances] in a [Change].
const TableMaintenances = "maintenances"

const (
	// MaxMaintenancePage is the size limit of a [Maintenance]'s page, in bytes.
	MaxMaintenancePage = 64 << 10

	defaultRetryAfter = time.Minute
	maxRetryAfter     = 24 * time.Hour
)

var maintenanceTable = tableSpec[Maintenance]{
	Name: TableMaintenances, Noun: "maintenance", Key: func(m *Maintenance) string { return m.Group },
}

func (m *Maintenance) revision() *uint64 { return &m.Revision }

// RetryAfterOrDefault returns how long clients are asked to wait.
func (m *Maintenance) RetryAfterOrDefault() time.Duration {
	return m.RetryAfter.Or(defaultRetryAfter).Std()
}

// suspensions returns what holds the size of a group in maintenance: its instances are idle, but get all traffic
// back at once. Each policy is suspended too, so that the idle time does not count towards a scale-in afterwards.
func (m *Maintenance) suspensions(policies []*Policy) []*Suspension {
	whole := Suspension{Group: m.Group, Reason: "the group is in maintenance", Actor: m.Actor, Since: m.Since, Revision: m.Revision}

	list := []*Suspension{&whole}
	for _, p := range policies {
		one := whole
		one.Policy = p.Name
		list = append(list, &one)
	}
	return list
}

// StartMaintenance begins a group's [Maintenance], or replaces its page and its Retry-After.
type StartMaintenance struct {
	Group      string   `json:"group"`
	Page       string   `json:"page,omitempty"`
	RetryAfter Duration `json:"retryAfter,omitzero"`
}

// Name implements [Command].
func (StartMaintenance) Name() string { return "StartMaintenance" }

// Apply implements [Command]; its value is the [*Maintenance].
func (c StartMaintenance) Apply(tx *Tx) (any, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	if err := c.checkCaller(tx); err != nil {
		return nil, err
	}

	g, err := tx.livingGroup(c.Group)
	if err != nil {
		return nil, err
	}
	if err := g.checkMaintainable(); err != nil {
		return nil, err
	}

	old, exists := tx.Maintenances.Get(c.Group)
	switch {
	case !exists:
		tx.created = true
		m := &Maintenance{Group: c.Group, Page: c.Page, RetryAfter: c.RetryAfter, Since: tx.Meta.Time, Actor: tx.Meta.Actor}
		return tx.put(&tx.State.Maintenances, m), nil
	case old.Page == c.Page && old.RetryAfter == c.RetryAfter:
		return old, nil
	}
	return tx.edit(&tx.State.Maintenances, old, func(m *Maintenance) {
		m.Page = c.Page
		m.RetryAfter = c.RetryAfter
	}), nil
}

func (c StartMaintenance) validate() error {
	var f fieldErrors
	f.page("page", c.Page, MaxMaintenancePage)

	wait := c.RetryAfter.Std()
	f.check(wait == 0 || (wait >= time.Second && wait <= maxRetryAfter), "retryAfter", "must be between 1s and 24h")
	return f.err("maintenance", short(c.Group))
}

// checkCaller refuses a token for other groups. A page can run scripts in the service's origin, so it needs the
// role that may change what runs.
func (c StartMaintenance) checkCaller(tx *Tx) error {
	if err := tx.mayTouch("group", c.Group); err != nil {
		return err
	}
	if c.Page == "" || tx.caller == nil {
		return nil
	}
	return tx.caller.CheckMaySetPage()
}

// CheckMaySetPage returns an error unless the token's role allows it to supply a maintenance page.
func (t *Token) CheckMaySetPage() error {
	if t.Role == RoleDeployer || t.Role == RoleAdmin {
		return nil
	}
	return Errorf(Forbidden, "", "", "a maintenance page requires role %s, but the token has role %s", RoleDeployer, t.Role).
		WithHint("leave the page out to use the service's error page or the built-in one")
}

// checkMaintainable returns an error unless the proxies could respond to all of the group's traffic with 503.
func (g *Group) checkMaintainable() error {
	switch {
	case g.Service == nil:
		return Errorf(Conflict, "group", g.Name, "has no service, so there are no requests to respond to").
			WithHint("to stop its instances: paceline group update %s --min 0 --max 0", g.Name)
	case g.Service.hasTCP():
		return Errorf(Conflict, "group", g.Name, "has a tcp listener, and maintenance needs HTTP").
			WithHint("to stop its instances: paceline group update %s --min 0 --max 0", g.Name)
	}
	return nil
}

// EndMaintenance ends a group's [Maintenance]. Without one it changes nothing.
type EndMaintenance struct {
	Group string `json:"group"`
}

// Name implements [Command].
func (EndMaintenance) Name() string { return "EndMaintenance" }

// Apply implements [Command]; it has no value.
func (c EndMaintenance) Apply(tx *Tx) (any, error) {
	if err := tx.mayTouch("group", c.Group); err != nil {
		return nil, err
	}

	g, err := tx.Groups.Lookup(c.Group)
	if err != nil {
		return nil, err
	}

	if tx.Maintenances.Has(c.Group) {
		tx.del(&tx.State.Maintenances, c.Group)
		tx.restartWatch(g)
	}
	return nil, nil
}

// restartWatch gives a watch that is in progress its full duration, because the traffic to judge begins only now.
func (tx *Tx) restartWatch(g *Group) {
	r := tx.LastRollout(g.Name)
	if r == nil || !r.Watch.State.Active() || r.Watch.Until.IsZero() {
		return
	}

	until := tx.Meta.Time.Add(g.Update.WatchOrDefault())
	if until.After(r.Watch.Until) {
		tx.edit(&tx.State.Rollouts, r, func(r *Rollout) { r.Watch.Until = until })
	}
}

// dropMaintenance ends the maintenance of a group that no longer has an HTTP service.
func (tx *Tx) dropMaintenance(g *Group) {
	if tx.Maintenances.Has(g.Name) && g.checkMaintainable() != nil {
		tx.del(&tx.State.Maintenances, g.Name)
	}
}
