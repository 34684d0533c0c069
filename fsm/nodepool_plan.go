package fsm

import (
	"fmt"
	"strings"
)

// explainNewPool says which machines a new pool creates, and which defaults it gets.
func (i *PlanItem) explainNewPool(p *NodePool) {
	switch {
	case p.Suspended:
		i.say("creates no machines until it is resumed")
	case p.Min > 0:
		i.say("CREATES MACHINES: at least %d, and up to %d as work requires%s", p.Min, p.Max, p.maxCostText())
	case p.Max > 0:
		i.say("CREATES MACHINES: up to %d as work requires%s", p.Max, p.maxCostText())
	}

	var defaults []string
	if p.Rate == 0 {
		defaults = append(defaults, fmt.Sprintf("rate %d a minute", defaultPoolRate))
	}
	if p.RemoveAfter == 0 {
		defaults = append(defaults, fmt.Sprintf("removeAfter %s", defaultPoolRemoveAfter))
	}
	if p.JoinTimeout == 0 {
		defaults = append(defaults, fmt.Sprintf("joinTimeout %s", defaultPoolJoinTimeout))
	}
	if len(defaults) > 0 {
		i.say("uses the defaults: %s", strings.Join(defaults, ", "))
	}
}

// explainPoolWrite says which machines a write of a pool creates or deletes.
func (i *PlanItem) explainPoolWrite(old, p *NodePool) {
	if old == nil {
		i.explainNewPool(p)
		return
	}

	if p.Min > old.Min {
		i.say("creates machines until it has %d", p.Min)
	}
	if p.Max > old.Max {
		i.say("may grow to %d as work requires%s", p.Max, p.maxCostText())
	}
	if p.Max < old.Max {
		i.say("drains and deletes its machines beyond %d", p.Max)
	}
	if old.Suspended && !p.Suspended {
		i.say("resumes the pool, which then creates and deletes machines")
	}
}

// maxCostText is as in ", for at most 0.4 an hour"; "" for a pool without a price.
func (p *NodePool) maxCostText() string {
	if p.Price == 0 {
		return ""
	}
	return fmt.Sprintf(", for at most %.6g an hour", p.Price*float64(p.Max))
}
