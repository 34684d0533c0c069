package client

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Cost is a group's current and month-to-date cost, in UTC months. Amounts are omitted if no price is set.
type Cost struct {
	Group string `json:"group"`
	// Instances is the number of instances that have not terminated, and PerHour their hourly cost.
	Instances int      `json:"instances"`
	PerHour   *float64 `json:"perHour,omitempty"`
	// From is the beginning of the month, or the creation of the group if that is later.
	From time.Time `json:"from"`
	// Recorded is the time since From for which history exists. The monthly figures cover only this time.
	Recorded fsm.Duration `json:"recorded"`
	// InstanceHours is the usage in this month, and Month its cost.
	InstanceHours float64  `json:"instanceHours"`
	Month         *float64 `json:"month,omitempty"`
	// Peak is the highest number of concurrent instances, and Fixed the cost of running that many all the time.
	Peak  int      `json:"peak"`
	Fixed *float64 `json:"fixed,omitempty"`
	// Saved is the percentage of instance-hours saved compared with a fixed size of Peak.
	Saved float64 `json:"saved"`
	// Notes lists what the figures exclude.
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
