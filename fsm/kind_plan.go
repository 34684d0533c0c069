package fsm

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// Plan lists the changes that an apply would make, or has made.
type Plan struct {
	// Items has one entry for each declared or pruned resource.
	Items []PlanItem `json:"items,omitempty"`
	// Hash identifies the changes, including hidden values. It is omitted if nothing changes, and in the plan of a deploy.
	Hash string `json:"hash,omitempty"`
}

// PlanItem is the planned change to one resource.
type PlanItem struct {
	Ref
	// Result is created, changed, unchanged, deleted, or kept: a pruned template that is still in use.
	Result string `json:"result"`
	// Changes are the fields that differ.
	Changes []Difference `json:"changes,omitempty"`
	// Consequences are human-readable descriptions of the effects. The instance counts in them are not part of the
	// hash.
	Consequences []string `json:"consequences,omitempty"`
	// Rollout is the ID of the group's rollout that is in progress after the change.
	Rollout int `json:"rollout,omitempty"`
	// RollsBack is true if that rollout is being rolled back.
	RollsBack bool `json:"rollsBack,omitempty"`
	// Retries is true if the group gets a version that was previously rolled back.
	Retries bool `json:"retries,omitempty"`
	// Publishes is true if the group's internal service becomes public, or its service loses allowFrom or basicAuthSecret.
	Publishes bool `json:"publishes,omitempty"`
	// Reshards is true if the keyspace gets another layout, which an apply must allow.
	Reshards bool `json:"reshards,omitempty"`
	// Image is set in the response to a plan, for a new or changed group of containers. It is not part of the hash.
	Image *ImageReport `json:"image,omitempty"`
	// Unlaunchable is set in the response to a plan, for a group that no node may launch, and says why. It is not part
	// of the hash.
	Unlaunchable string `json:"unlaunchable,omitempty"`
	// Drops is set in the response to a plan. It names the fields that a group loses although Changes cannot show it, such as
	// template.turns. It is not part of the hash.
	Drops []string `json:"drops,omitempty"`
	// Review is set in the response to a plan, and says why the change needs confirmation. It is not part of the hash.
	Review string `json:"review,omitempty"`

	// facts are what the hash covers if the item changes anything.
	facts []any
	// template is the version that a new or changed group runs.
	template *Template
	// group is that group as it would be.
	group *Group
}

// PlannedGroup returns a new or changed group as it would be; nil whenever [PlanItem.GroupTemplate] is.
func (i *PlanItem) PlannedGroup() *Group { return i.group }

// GroupTemplate returns the template version that a new or changed group runs; nil for other items, and for one that was decoded.
func (i *PlanItem) GroupTemplate() *Template { return i.template }

// The results of a [PlanItem].
const (
	PlanCreated   = "created"
	PlanChanged   = "changed"
	PlanUnchanged = "unchanged"
	PlanDeleted   = "deleted"
	PlanKept      = "kept"
)

const planHashBytes = 6

// seal gives the plan its hash, and refuses it if another one is wanted. A plan that changes
// nothing is never refused, so an apply may be repeated.
//
// Hashes end up in build logs and cover passwords, so they are keyed with the cookie keys, which no API shows.
func (p *Plan) seal(s *State, want string) error {
	var facts []any
	for _, i := range p.Items {
		if i.Result != PlanUnchanged && i.Result != PlanKept {
			facts = append(facts, i.Ref, i.facts)
		}
	}
	if len(facts) == 0 {
		return nil
	}
	raw, _ := json.Marshal(facts) // they come from rows
	for _, key := range s.Sessions.CookieKeys() {
		mac := hmac.New(sha256.New, append([]byte("plan"), key.Secret[:]...))
		mac.Write(raw)
		if p.Hash = hex.EncodeToString(mac.Sum(nil)[:planHashBytes]); want == "" || want == p.Hash {
			return nil
		}
	}
	if p.Hash == "" {
		return Errorf(Unavailable, "cluster", "", "has just started and has no key for plans yet")
	}
	return Errorf(Conflict, "plan", short(want), "is not what would happen now; nothing was changed").
		WithHint("the cluster, the files or --prune differ, or the plan is too old; make a new plan and review it")
}

func (i *PlanItem) say(format string, args ...any) {
	i.Consequences = append(i.Consequences, frozen.Sprintf(format, args...))
}

func (i *PlanItem) explainGroupDeletion(s *State, g *Group) {
	i.facts = append(i.facts, g.CreatedAt)
	living := 0
	for _, instance := range s.InstancesOf(g.Name) {
		if !instance.State.Terminal() {
			living++
		}
	}
	i.say("deletes %s, with the group's policies and sessions", countInstances(living))
	i.explainVolumesOfDeleted(s)

	_, hasData := s.DurableData(g.Name) // the same apply may have pruned it
	i.explainDurable(s, g, hasData)
}

func (i *PlanItem) explainGroupWrite(old, g *Group) {
	if old == nil {
		return
	}

	change := g.Desired - old.Desired
	if g.Release() == old.Release() { // instances that have completed neither start nor stop
		change = g.Wanted() - old.Wanted()
	}
	if change > 0 {
		i.say("starts %s", countInstances(change))
	} else if change < 0 {
		i.say("deletes %s", countInstances(-change))
	}
	if !g.EveryNode && len(g.NodeLabels) > 0 && !slices.Equal(old.NodeSelector(), g.NodeSelector()) {
		i.say("moves its instances off nodes that lack %s", strings.Join(g.NodeSelector(), ", "))
	}
	if old.Service != nil && g.Service == nil {
		i.say("no longer gets requests")
	}
	i.explainAccess(old.Service, g.Service)
	for _, c := range i.Changes {
		i.Consequences = append(i.Consequences, c.Warnings()...)
	}
}

func (i *PlanItem) explainKeyspaceDeletion(_ *State, k *Keyspace) {
	i.facts = append(i.facts, k.CreatedAt, k.ID)
	if k.IsStored() {
		i.say("ALL ITS DATA IS LOST")
	} else {
		i.say("the instances of group %s lose their shards", k.Owners)
	}
}

func (i *PlanItem) explainKeyspaceWrite(old, k *Keyspace) {
	if old != nil && k.Replicas < old.Replicas {
		i.say("drops %d of the %d copies of its data", old.Replicas-k.Replicas, old.Replicas)
	}
	if old != nil && old.AlarmsPaused && !k.AlarmsPaused {
		i.say("resumes its alarms, so all overdue ones are delivered")
	}
}

// explainInternal says who can reach a service that has become internal or public. described is the service in the file.
func (i *PlanItem) explainInternal(old, g *Group, described *Service) {
	wasInternal := old != nil && old.Service.IsInternal()
	if wasInternal && g.Service != nil && !g.Service.IsInternal() {
		i.Publishes = true
		i.say("ITS INTERNAL SERVICE BECOMES PUBLIC")
	}
	if wasInternal || !g.Service.IsInternal() {
		return
	}

	if old != nil && old.Service != nil {
		i.say("leaves the public listeners")
	}
	if described.Internal.Port != 0 {
		return
	}

	// Which port is free depends on other groups, whose changes must not outdate a reviewed plan.
	before, after := i.facts[0].(map[string]any), i.facts[1].(map[string]any)
	delete(after["service"].(map[string]any)["internal"].(map[string]any), "port")
	i.Changes = Compare(before, after)
	i.say("gets a free internal port")
}

// explainRollout says what a write has done to a group's rollouts; last was the newest one before it.
func (i *PlanItem) explainRollout(s *State, g *Group, last *Rollout) {
	r := s.LastRollout(g.Name)
	if r != nil && !r.State.Terminal() {
		i.Rollout, i.RollsBack = r.ID, r.State == RolloutRollingBack
	}
	if r == last {
		if r != nil && (r.NeedsPerson() || r.State == RolloutPaused) {
			i.say("rollout %d (%s) is %s; see: paceline rollout status %s", r.ID, r.Title(), r.State, g.Name)
		}
		return
	}
	t, _ := s.TemplateAt(g.Template, g.Version) // the write has checked it
	i.facts = append(i.facts, r.ID, r.State, r.Supersedes, r.Shares, templateKind.describe(t))
	switch {
	case i.Result == PlanCreated:
		i.say("starts %s of %s", countInstances(g.Desired), r.To)
	case i.RollsBack:
		i.say("rolls back rollout %d (%s)", r.ID, r.Title())
	case last != nil && r.ID == last.ID:
		i.say("resumes rollout %d (%s)", r.ID, r.Title())
	default:
		i.say("starts a rollout of %s (%s)%s", countInstances(g.Desired), r.Title(), stagesText(r.Shares))
		if r.Supersedes != 0 {
			i.say("supersedes rollout %d (%s), which is %s", last.ID, last.Title(), last.State)
		}
	}
	if len(g.StartAfter) > 0 && !i.RollsBack {
		i.say("starts after %s", nameGroups(g.dependencies()))
	}
	i.explainRunFirst(s, g.Name)
	if back := s.takenBackBy(t, last); back != nil {
		i.Retries = true
		i.say("tries %s again, which was rolled back: %s", g.Release(), cmp.Or(back.Outcome, back.Reason))
	}
}

// explainRunFirst says which command a group's rollout runs or waits for before its first launch.
func (i *PlanItem) explainRunFirst(s *State, group string) {
	switch r := s.AwaitedRun(group); {
	case r == nil, r.State.Unclaimed():
	case r.State.Terminal():
		i.say("needs an answer about %s, whose outcome is %q", r.Title(), r.State)
	default:
		i.say("waits for %s of %s", r.Title(), r.Release)
	}
	switch own, err := s.LookupRun(group, s.wantedRun(group)); {
	case err != nil:
	case own.IsDone():
		i.say("does not repeat %s, which is done", own.Title())
	case own.State.Unclaimed():
		i.facts = append(i.facts, own.Command)
		if own.OwnCommand {
			i.say("runs its command once; a rollback does not undo that")
			break
		}
		i.say("runs %.80q first; a rollback does not undo that", own.CommandLine())
	}
}

// RejectedBy returns the rollout in which a group rolled back its newest attempt at a template's content; nil for none.
func (s *State) RejectedBy(group string, t *Template) *Rollout {
	return s.takenBackBy(t, s.LastRollout(group))
}

// takenBackBy returns the rollout, up to last, that took back the newest attempt at a template's
// content; nil for none. Numbers cannot tell: an old file makes a new version after a hotfix.
func (s *State) takenBackBy(t *Template, last *Rollout) *Rollout {
	if last == nil {
		return nil
	}
	isSame := func(r Release) bool {
		other, err := s.TemplateAt(r.Template, r.Version)
		return err == nil && other.sameSpec(t)
	}
	leftBehind := 0 // the id of a rollout that a rollback or a restart of the old version has superseded
	for _, r := range s.Rollouts.Backward(last.Group + "/") {
		if r.ID >= last.ID {
			r = last // as it was before the write
		}
		isRestart, isUndone := r.From.SameVersion(r.To), r.State == RolloutRollingBack || r.State == RolloutRolledBack
		switch {
		case isRestart:
		case isSame(r.To) && isUndone && s.failedToBegin(r): // nothing of the version was tried
			return nil
		case isSame(r.To) && (isUndone || r.ID == leftBehind):
			return r
		case isSame(r.To):
			return nil
		case r.Rollback && !isUndone && isSame(r.From):
			return r
		}
		if (isRestart || r.Rollback) && !isSame(r.To) {
			leftBehind = r.Supersedes
		}
	}
	return nil
}

// explainOutdated names the groups that do not follow a template to its new version.
func (i *PlanItem) explainOutdated(s *State) {
	t, _ := s.Templates.Get(i.Name)
	for name, g := range s.Groups.All() {
		if g.Template == t.Name && g.Version != t.Version && !g.Deleting {
			i.say("group %s stays on version %d; to update it, omit its version", name, g.Version)
		}
	}
}

func stagesText(shares []int) (text string) {
	var steps []string
	for _, share := range shares {
		if share < AllTraffic {
			steps = append(steps, fmt.Sprintf("%d %%", share))
		}
	}
	if len(steps) > 0 {
		text = "; canary at " + strings.Join(steps, ", ")
	}
	if slices.Contains(shares, AllTraffic) {
		text += "; blue/green switch"
	}
	return text
}

func countInstances(n int) string {
	if n == 1 {
		return "1 instance"
	}
	return fmt.Sprintf("%d instances", n)
}
