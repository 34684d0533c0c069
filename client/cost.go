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

// PoolCost is the cost of a node pool's machines. Amounts are omitted if the pool has no price.
type PoolCost struct {
	Pool string `json:"pool"`
	// Machines is the number of machines, including those that are being created or deleted, and PerHour their hourly cost.
	Machines int      `json:"machines"`
	PerHour  *float64 `json:"perHour,omitempty"`
	// From is the creation of the pool.
	From time.Time `json:"from"`
	// MachineHours is the usage since From, and Total its cost at the pool's current price.
	MachineHours float64  `json:"machineHours"`
	Total        *float64 `json:"total,omitempty"`
}

// CostList is a page of the costs of groups, with those of the node pools.
type CostList struct {
	// Items are the groups of this page, in the order of their names.
	Items []Cost `json:"items"`
	// Next is the cursor of the next page; empty on the last one.
	Next string `json:"next,omitempty"`
	// Pools are on the first page only, and omitted for a token that is limited to groups.
	Pools []PoolCost `json:"pools,omitempty"`
}

// Cost returns that of a group.
func (c *Client) Cost(ctx context.Context, group string, opts ...Option) (*Cost, error) {
	return c.get[Cost](ctx, path("groups", group, "cost"), opts)
}

// Costs lists those of the groups that the token is for.
func (c *Client) Costs(ctx context.Context, opts ...Option) (*List[Cost], error) {
	return c.get[List[Cost]](ctx, path("costs"), opts)
}

// PoolCosts lists those of the node pools. A token that is limited to groups gets none.
func (c *Client) PoolCosts(ctx context.Context, opts ...Option) ([]PoolCost, error) {
	list, err := c.get[CostList](ctx, path("costs"), append([]Option{WithLimit(1)}, opts...))
	if err != nil {
		return nil, err
	}
	return list.Pools, nil
}
