package client

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Cost is what a group costs now and in this month, by UTC. Amounts are missing without a price.
type Cost struct {
	Group string `json:"group"`
	// Instances counts those that have not ended, and PerHour is their price.
	Instances int      `json:"instances"`
	PerHour   *float64 `json:"perHour,omitempty"`
	// From is the beginning of the month, or the creation of the group if that is later.
	From time.Time `json:"from"`
	// Recorded is the time since then that has a history. The figures of the month count only this time.
	Recorded fsm.Duration `json:"recorded"`
	// InstanceHours were used in this month, and Month is their cost.
	InstanceHours float64  `json:"instanceHours"`
	Month         *float64 `json:"month,omitempty"`
	// Peak is the most instances at one time, and Fixed the cost of always running so many.
	Peak  int      `json:"peak"`
	Fixed *float64 `json:"fixed,omitempty"`
	// Saved is the percentage of instance-hours saved against that fixed size.
	Saved float64 `json:"saved"`
	// Notes name what the figures leave out.
	Notes []string `json:"notes,omitempty"`
}

// Cost returns that of a group.
func (c *Client) Cost(ctx context.Context, group string, opts ...Option) (*Cost, error) {
	return get[Cost](ctx, c, path("groups", group, "cost"), opts)
}

// Costs lists those of the groups that the token is for.
func (c *Client) Costs(ctx context.Context, opts ...Option) (*List[Cost], error) {
	return get[List[Cost]](ctx, c, path("costs"), opts)
}
