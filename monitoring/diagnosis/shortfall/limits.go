package shortfall

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/phrase"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// shortCooldown is the cooldown that a remedy advises. One that is no longer holds no group back.
const shortCooldown = 10 * time.Second

// obstacle is a limit that is below a need.
type obstacle struct {
	text, remedy string
	// isAhead is true for a limit that the group has not reached yet. It would hold the group next.
	isAhead bool
}

// limits has everything that can keep a group below its need, by the name of its clamp or verdict.
var limits = []struct {
	name string
	find func(*held) []obstacle
}{
	{string(fsm.VerdictDisabled), (*held).disabledPolicy},
	{phrase.LimitSuspended, (*held).suspensions},
	{phrase.LimitMax, (*held).maxSize},
	{phrase.LimitCost, (*held).maxCost},
	{phrase.LimitCeiling, (*held).ceilings},
	{phrase.LimitWindow, growRestraint(phrase.LimitWindow)},
	{phrase.LimitCooldown, growRestraint(phrase.LimitCooldown)},
	{phrase.LimitRate, growRestraint(phrase.LimitRate)},
	{string(fsm.VerdictCooldown), (*held).stepCooldown},
	{fsm.LimitShards, (*held).shards},
	{fsm.LimitHotShard, (*held).hotShard},
	{phrase.LimitFrozen, (*held).frozenShards},
	{phrase.LimitSessions, (*held).stickySessions},
}

// obstacles lists all limits below the need, so that one remedy is enough. It is empty if the group has reached none of them.
func (h *held) obstacles() (found []obstacle) {
	for _, l := range limits {
		found = append(found, l.find(h)...)
	}

	if !slices.ContainsFunc(found, func(o obstacle) bool { return !o.isAhead }) {
		return nil
	}
	return found
}

func (h *held) disabledPolicy() []obstacle {
	if h.policy == nil || h.policy.On() {
		return nil
	}

	text := "the policy is off"
	if h.policy.ModeInForce() == fsm.ModeShadow {
		text = "the policy is in shadow mode"
	}
	return []obstacle{{text: text, remedy: "turn it on: " + updatePolicy(h.policy, "--mode on")}}
}

func (h *held) suspensions() (found []obstacle) {
	name := h.group.Name
	if h.state.Maintenances.Has(name) {
		found = append(found, obstacle{text: "it is in maintenance", remedy: "end the maintenance: paceline group maintenance " + name + " --off"})
	}

	add := func(key, subject, scope string) {
		if s, exists := h.state.Suspensions.Get(key); exists && s.InForce(h.now) {
			found = append(found, obstacle{text: subject + " is suspended", remedy: "end the suspension: paceline autoscaler resume " + scope})
		}
	}
	add("/", "the autoscaling of all groups", "--all")
	add(name+"/", "its autoscaling", name)
	if p := h.policy; p != nil {
		add(name+"/"+p.Name, "the policy", name+" "+p.Name)
	}
	return found
}

// sizeLimit returns the obstacle of a limit that allows some size, if that is less than the need.
func (h *held) sizeLimit(allowed int, text, remedy string) []obstacle {
	if allowed >= h.size {
		return nil
	}
	return []obstacle{{text: text, remedy: remedy, isAhead: allowed > h.group.Desired}}
}

func (h *held) maxSize() []obstacle {
	most := h.group.MaxSize
	text := "it is at its maximum of " + format.Count(most, "instance")
	if most > h.group.Desired {
		text = "its maximum is " + format.Count(most, "instance")
	}
	return h.sizeLimit(most, text, "raise the maximum: "+h.updateGroup("--max "+strconv.Itoa(h.advised)))
}

func (h *held) maxCost() []obstacle {
	scaling, price := &h.basis.Scaling, h.basis.Price
	if price == 0 {
		return nil
	}

	allowed := max(1, scaling.Affords(price))
	cost := math.Ceil(price*float64(h.advised)*100-1e-9) / 100 // whole cents; 3 × 0.1 is a little more than 0.3
	return h.sizeLimit(allowed, fmt.Sprintf("its hourly cost limit of %v pays for %s", scaling.MaxHourlyCost, format.Count(allowed, "instance")),
		"raise the cost limit: "+h.updateGroup("--max-hourly-cost "+strconv.FormatFloat(cost, 'f', -1, 64)))
}

func (h *held) ceilings() (found []obstacle) {
	if h.policy != nil && h.policy.Schedule != nil { // a floor overrules a ceiling
		return nil
	}

	for _, p := range h.basis.Policies {
		f := h.last.Finding(p.Name)
		if p.Schedule == nil || p.Schedule.Ceiling == nil || f.Verdict != fsm.VerdictActive || f.Since > h.last.At.Unix() {
			continue
		}

		ceiling := *p.Schedule.Ceiling
		found = append(found, h.sizeLimit(ceiling, fmt.Sprintf("schedule %s has a ceiling of %s", p.Name, format.Count(ceiling, "instance")),
			"raise the ceiling: "+updatePolicy(p, "--ceiling "+strconv.Itoa(h.advised)))...)
	}
	return found
}

// growRestraint returns the finder of the window, cooldown or rate of growth. The flags are named like the limits.
func growRestraint(limit string) func(*held) []obstacle {
	return func(h *held) []obstacle {
		holdsGrowth := func(c fsm.Clamp) bool { return c.Limit == limit && c.To < c.From }
		if !slices.ContainsFunc(h.last.Clamps, holdsGrowth) {
			return nil
		}

		flag := "--grow-" + limit
		return []obstacle{{text: "its " + flag + " delays the scale-out", remedy: "wait, or remove the delay: " + h.updateGroup(flag+" 0")}}
	}
}

func (h *held) stepCooldown() []obstacle {
	p := h.policy
	if p == nil || !p.IsStep() || p.Cooldown.Std() <= shortCooldown || h.last.Finding(p.Name).Verdict != fsm.VerdictCooldown {
		return nil
	}

	// Another policy may be growing the group meanwhile.
	isAhead := h.last.To > h.last.From
	return []obstacle{{text: "the policy is in its cooldown", remedy: "wait, or shorten the cooldown: " + updatePolicy(p, "--cooldown "+shortCooldown.String()), isAhead: isAhead}}
}

func (h *held) shards() []obstacle {
	if h.last.ShardLimit != fsm.LimitShards {
		return nil
	}

	s := &h.last.Shards
	return []obstacle{{
		text:   fmt.Sprintf("keyspace %s has only %s, and each has one owner", s.Keyspace, format.Count(s.Count, "shard")),
		remedy: fmt.Sprintf("add shards: paceline keyspace reshard %s --shards %d", s.Keyspace, min(2*s.Count, fsm.MaxShards)),
	}}
}

func (h *held) hotShard() []obstacle {
	if h.last.ShardLimit != fsm.LimitHotShard {
		return nil
	}

	s := &h.last.Shards
	remedy := "if the shard has several busy keys, split it with keyspace reshard; one key needs a faster instance"
	if k, exists := h.state.Keyspaces.Get(s.Keyspace); !exists || k.Placement != fsm.ByLoad {
		remedy = fmt.Sprintf("move its owner's other shards away: paceline keyspace update %s --placement load; %s", s.Keyspace, remedy)
	}
	return []obstacle{{text: fmt.Sprintf("shard %d of keyspace %s gets %.0f%% of its requests", s.Busiest, s.Keyspace, 100*s.Share), remedy: remedy}}
}

func (h *held) frozenShards() []obstacle {
	if h.last.ShardLimit != phrase.LimitFrozen {
		return nil
	}

	s := &h.last.Shards
	text := fmt.Sprintf("keyspace %s is frozen, so its shards stay on %s", s.Keyspace, format.Count(s.FrozenOwners, "instance"))
	return []obstacle{{text: text, remedy: phrase.UnfreezeRemedy(s.Keyspace)}}
}

func (h *held) stickySessions() []obstacle {
	if h.last.ShardLimit != phrase.LimitSessions {
		return nil
	}

	ties, remedy := policy.Tie(&h.last.Observation)
	text := fmt.Sprintf("%s its load on %d of %s", ties, h.last.Serving-h.last.Idle, format.Count(h.last.Serving, "instance"))
	return []obstacle{{text: text, remedy: remedy}}
}

func (h *held) updateGroup(flags string) string {
	return "paceline group update " + h.group.Name + " " + flags
}

func updatePolicy(p *fsm.Policy, flags string) string {
	return strings.Join([]string{"paceline policy update", p.Group, p.Name, flags}, " ")
}
