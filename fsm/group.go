package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Group is a set of instances of one template version that the cluster keeps
// at its desired size.
type Group struct {
	Name     string `json:"name"`
	Template string `json:"template"`
	// Version is the template version of new instances. In a request, 0 selects the template's current version,
	// unless the group has rolled that one back.
	Version int `json:"version,omitempty"`
	// MinSize is the minimum desired size. A request must have it unless EveryNode is set; a response always has it.
	MinSize int `json:"minSize"`
	// MaxSize is the maximum desired size. A rollout's surge instances may exceed it. It is required like MinSize.
	MaxSize int `json:"maxSize"`
	// Desired is the desired number of instances, always between MinSize and MaxSize. A PUT that omits it keeps the
	// current size.
	Desired int `json:"desired"`
	// Zones restricts placement to these zones; all zones if empty.
	Zones  []string          `json:"zones,omitempty"`
	Labels map[string]string `json:"labels,omitempty"`
	// NodeLabels restricts instances and runs to nodes that have all of these labels. Instances on other nodes are moved.
	NodeLabels map[string]string `json:"nodeLabels,omitempty"`
	// EveryNode runs one instance on each ready node that matches Zones and NodeLabels and has the template's driver.
	// The cluster sets MinSize, MaxSize and Desired to the number of these nodes, so a request may omit them.
	EveryNode bool `json:"everyNode,omitempty"`
	// Priority, from 0 (the default) to 1000, decides which group gets scarce capacity: the higher one first. A group
	// below its minSize may displace instances of lower-priority groups that are above theirs.
	Priority int `json:"priority,omitempty"`
	// Service configures routing to the group's instances. If omitted, no traffic is routed.
	Service *Service `json:"service,omitempty"`
	// Project lets the containers of all groups with this value reach each other by name, on the ports that their
	// templates and images declare, or on all with allPorts. The group's name must be PROJECT-NAME. A group cannot leave
	// its project.
	Project string `json:"project,omitempty"`
	// AllPorts lets the project reach every TCP port on which the group's containers listen, declared or not. Undeclared
	// ports are not published on the nodes. A change restarts nothing.
	AllPorts bool `json:"allPorts,omitempty"`
	// Aliases are further host names of the group in its project.
	Aliases []string `json:"aliases,omitempty"`
	// Set makes the group a member of a set in its project, such as one server of a replicated database. Members have
	// one instance each, never share a node, and stop one at a time. The set's name leads to the member that serves.
	Set string `json:"set,omitempty"`
	// StartAfter are the groups that a new version waits for before its runFirst and its first instance.
	StartAfter []Dependency `json:"startAfter,omitempty"`
	// MayComplete makes exit status 0 final: such an instance has completed, and is not replaced. The group runs again
	// for a new version, on a restart, and when it or a group of its startAfter gets an empty volume; so does a job. It has
	// no effect unless minSize equals maxSize, nor in a set.
	MayComplete bool `json:"mayComplete,omitempty"`
	// DockerChecks, even if empty, gives the checks of containers Docker's timing. It also waives the image's check, or
	// the default check of the port, if no instance passes it.
	DockerChecks *DockerChecks `json:"dockerChecks,omitempty"`
	// Update is the rollout strategy.
	Update Update `json:"update,omitzero"`
	// Scaling limits how policies resize the group.
	Scaling Scaling `json:"scaling,omitzero"`
	// Backup configures the backups of the group's volumes. A change restarts nothing.
	Backup GroupBackup `json:"backup,omitzero"`

	// Rollout is the ID of the rollout that introduced the group's version.
	Rollout int `json:"rollout,omitempty"`
	// ImageUser is true if containers keep their image's user, and with volumes have the group's name as their host
	// name. The cluster sets it for a group of containers that is created at feature level 12, unless that takes over
	// the volumes of a group without it. It never changes.
	ImageUser bool `json:"imageUser,omitempty"`
	// KeepsImageVolumes is true if no instance starts while a VOLUME of its image is neither mounted nor among
	// container.temporaryPaths. The cluster sets it when a group first runs containers, from feature level 17 on.
	KeepsImageVolumes bool `json:"keepsImageVolumes,omitempty"`
	// Completed counts the instances that have completed; omitted if none has.
	Completed Completion `json:"completed,omitzero"`
	// CheckWaived is true if the instance that last became healthy did so only because its check was waived.
	CheckWaived bool `json:"checkWaived,omitempty"`
	// Standalone is true if the cluster created the group for one instance that was launched from a template. Stopping
	// that instance deletes the group. An update of the group's settings makes it an ordinary group.
	Standalone bool `json:"standalone,omitempty"`
	// Deleting is true while the instances of a deleted group are draining.
	Deleting bool `json:"deleting,omitempty"`
	// LastScaledAt is when Desired last changed.
	LastScaledAt time.Time `json:"lastScaledAt,omitzero"`
	// WokenAt is when a request last scaled the group up from zero.
	WokenAt time.Time `json:"wokenAt,omitzero"`
	// RetriedAt is when a user last reset the group's launch backoff. Earlier failures no longer delay launches.
	RetriedAt time.Time `json:"retriedAt,omitzero"`
	// SecretsAt is the revision at which a secret of the group's template was last updated. Instances launched earlier
	// are replaced.
	SecretsAt uint64    `json:"secretsAt,omitempty"`
	CreatedAt time.Time `json:"createdAt"`
	UpdatedAt time.Time `json:"updatedAt"`
	Revision  uint64    `json:"revision"`
}

var groupTable = tableSpec[Group]{
	Name: TableGroups, Noun: "group",
	Key: func(g *Group) string { return g.Name },
}

var groupKind = declare(kindSpec[Group]{
	name: KindGroup, path: "/v1/groups/{group}", role: RoleDeployer, level: LevelCanaries,
	status:   []string{"rollout", "imageUser", "keepsImageVolumes", "completed", "checkWaived", "standalone", "deleting", "lastScaledAt", "wokenAt", "retriedAt", "secretsAt", "createdAt", "updatedAt", "revision"},
	volatile: []string{"rollout", "completed", "checkWaived", "lastScaledAt", "wokenAt", "retriedAt", "secretsAt", "updatedAt"},
	table:    &groupTable,
	rows:     func(s *State) *Table[Group] { return &s.Groups },
	commands: []commandEntry{entry[PutGroup](), entry[DeleteGroup]()},
	restore:  restoreRule{order: 4, merge: (*Tx).mergeRestoredGroups, quiet: (*Tx).quietGroups},

	puts: func(c *ApplyDescriptions) []applyStep {
		return putsOf(c.Groups, func(p PutGroup) string { return p.Group.Name })
	},
	deletion:        func(name string) Command { return DeleteGroup{Group: name} },
	isHidden:        func(s *State, g *Group) bool { return g.Deleting || s.IsCopy(g.Name) },
	export:          exportGroup,
	explainWrite:    (*PlanItem).explainGroupWrite,
	explainDeletion: (*PlanItem).explainGroupDeletion,
})

func (g *Group) revision() *uint64 { return &g.Revision }

// Release is what the group runs, or will run when its rollout has ended.
func (g *Group) Release() Release { return Release{g.Template, g.Version, g.Rollout, g.SecretsAt} }

func (g *Group) setRelease(r Release) {
	g.Template, g.Version, g.Rollout, g.SecretsAt = r.Template, r.Version, r.Rollout, r.SecretsAt
}

// Check returns the health check of the group's instances of a template. A routed group
// gets a tcp check if the template names none, so that no request meets a closed port.
func (g *Group) Check(t *Template) HealthCheck {
	if t.HealthCheck == nil && g != nil && g.Service != nil && g.Rollout > 0 {
		check := HealthCheck{Type: CheckTCP}
		if t.ContainerOrDefault().ImageDefaults {
			check.Grace = Duration(ImageGrace)
		}
		t = &Template{HealthCheck: &check}
	}

	check := t.CheckOrDefault()
	if t.ChecksContainerPort() { // the instance's address leads there
		check.Port = 0
	}
	return check
}

// livingGroup returns a group that is not being deleted.
func (s *State) livingGroup(name string) (*Group, error) {
	g, err := s.Groups.Lookup(name)
	if err == nil && g.Deleting {
		return nil, Errorf(Conflict, "group", name, "is being deleted")
	}
	return g, err
}

func checkReason(group, reason string) error {
	if len(reason) > maxReason {
		return Errorf(Invalid, "group", group, "has a reason of %d bytes, at most %d are allowed", len(reason), maxReason)
	}
	return nil
}

// GroupInstance is the index from a group to its instances.
type GroupInstance struct {
	Group    string `json:"group"`
	Instance string `json:"instance"`
}

var groupInstanceTable = tableSpec[GroupInstance]{
	Name: "groupInstances", Noun: "instance",
	Key: func(g *GroupInstance) string { return g.Group + "/" + g.Instance },
}

// Validate returns every problem of the group as one error. It does not know
// the other nouns; Apply checks that the template exists.
func (g *Group) Validate() error { return g.validate(NewestLevel) }

// validate is Validate by the rules of a feature level.
func (g *Group) validate(level int) error {
	var f fieldErrors
	f.name("name", g.Name)
	f.name("template", g.Template)
	f.check(g.Version >= 0, "version", "must be a version of the template, or 0 for the current one")
	f.check(g.MinSize >= 0, "minSize", "must be 0 or more")
	f.check(g.MaxSize <= maxGroupSize, "maxSize", "must be at most %d", maxGroupSize)
	f.check(g.MinSize <= g.MaxSize, "minSize", "is %d, above maxSize %d", g.MinSize, g.MaxSize)
	f.check(g.Desired >= g.MinSize && g.Desired <= g.MaxSize, "desired",
		"is %d, outside [minSize %d, maxSize %d]", g.Desired, g.MinSize, g.MaxSize)
	f.check(len(g.Zones) <= maxZones, "zones", "has %d entries, at most %d are allowed", len(g.Zones), maxZones)
	for _, z := range g.Zones {
		f.name("zones", z)
	}
	f.labels("labels", g.Labels)
	g.validatePlacement(&f)
	g.validateProject(&f)
	g.validateSet(&f)
	g.validateStartAfter(&f)
	f.check(!g.MayComplete || !g.EveryNode, "mayComplete", "cannot be used with everyNode: each node needs a running instance")
	g.DockerChecks.validate(&f)
	f.check(g.Priority >= 0 && g.Priority <= maxPriority, "priority", "must be between 0 and %d", maxPriority)
	g.Update.validate(&f)
	f.check(len(g.Update.Canary) == 0 || g.Service != nil, "update.canary", "needs a service (--route): a canary is judged by the requests that proxies send it")
	g.Scaling.validate(&f)
	g.Backup.validate(&f)
	if g.Service != nil {
		g.Service.validate(&f, level)
	}
	return f.err("group", g.Name)
}

// InstancesOf yields the instances of a group, living and ended, oldest
// first: instance ids are ULIDs.
func (s *State) InstancesOf(group string) iter.Seq2[string, *Instance] {
	return func(yield func(string, *Instance) bool) {
		for _, gi := range s.GroupInstances.Prefix(group + "/") {
			i, ok := s.Instances.Get(gi.Instance)
			if ok && !yield(gi.Instance, i) {
				return
			}
		}
	}
}

// PutGroup creates or replaces a group. Replacing keeps its instances; another
// template version begins a [Rollout].
type PutGroup struct {
	Group      Group   `json:"group"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
	// KeepDesired is for a description that does not name a size: the
	// present one stays, moved into the new limits if need be; a new group
	// begins at MinSize.
	KeepDesired bool `json:"keepDesired,omitempty"`
	// Reason is that of the rollout, if one begins.
	Reason string `json:"reason,omitempty"`
	// Policies are put together with the group, from [LevelAutoscaling] on. One that exists with
	// the same type and metric gets only the new target.
	Policies []Policy `json:"policies,omitempty"`
	// ChangeVolumes allows a version that drops or remounts a volume.
	ChangeVolumes bool `json:"changeVolumes,omitempty"`
	// AdoptData allows a new group over the durable keys, tasks and volumes that a deleted group of its name has left.
	AdoptData bool `json:"adoptData,omitempty"`
}

// Name implements [Command].
func (PutGroup) Name() string { return "PutGroup" }

// Apply implements [Command]; its value is the [*Group].
func (c PutGroup) Apply(tx *Tx) (any, error) {
	ports, mark := tx.portsOf(c.Group.Name), len(tx.changes)
	wasDurable := tx.hasDurableKeys(c.Group.Name)
	g, err := c.put(tx)
	if err == nil && !wasDurable && g.Service.IsDurable() {
		g = tx.restartForDurableKeys(g)
	}
	if err == nil {
		err = tx.followDurableRoute(g.Name)
	}
	if err == nil && tx.pending == nil { // an apply does all this after its last write
		err = cmp.Or(tx.checkNewPorts(ports), tx.checkReleases(g), tx.linkSenders(g.Name))
	}
	if err == nil && len(c.Policies) > 0 {
		err = tx.putPolicySet(g, c.Policies)
	}
	if err != nil {
		return nil, err
	}

	if tx.pending == nil { // an apply does this after its last write
		tx.runAgainOnEmptyVolumes(mark)
		g, _ = tx.Groups.Get(g.Name)
	}
	return g, nil
}

func (c PutGroup) put(tx *Tx) (*Group, error) {
	g := c.Group
	old, exists := tx.Groups.Get(g.Name)
	if c.KeepDesired {
		g.Desired = g.MinSize
		if exists {
			g.Desired = min(max(old.Desired, g.MinSize), max(g.MaxSize, g.MinSize))
		}
	}
	if g.EveryNode { // the sizes of a description are ignored
		g.fixSize(0)
	}
	if err := g.validate(tx.Level()); err != nil {
		return nil, err
	}
	if exists && old.Deleting {
		return nil, Errorf(Conflict, "group", g.Name, "is being deleted").
			WithHint("wait until its instances have ended")
	}
	var have uint64
	if exists {
		have = old.Revision
	}
	if err := tx.checkRevision("group", g.Name, c.IfRevision, have); err != nil {
		return nil, err
	}
	if err := tx.checkService(&g, old); err != nil {
		return nil, err
	}
	if err := tx.checkHTTPS(&g); err != nil {
		return nil, err
	}
	if err := tx.resolveVersion(&g); err != nil {
		return nil, err
	}
	if err := cmp.Or(tx.checkProject(&g, old), tx.checkStartAfter(&g, old), tx.checkSet(&g, old)); err != nil {
		return nil, err
	}
	if err := tx.sizeToNodes(&g); err != nil {
		return nil, err
	}
	if err := tx.checkCost(&g); err != nil {
		return nil, err
	}
	if err := cmp.Or(checkKeepsANode(&g, old), c.checkKeptData(tx, &g)); err != nil {
		return nil, err
	}
	g.ImageUser = tx.imageUserOf(&g, old)
	g.KeepsImageVolumes = tx.keepsImageVolumesOf(&g)
	if err := c.writeVolumes(tx, &g, old); err != nil {
		return nil, err
	}
	if exists {
		g.SecretsAt, g.Rollout = old.SecretsAt, old.Rollout
		if g.Release() == old.Release() {
			if r := tx.ActiveRollout(g.Name); r != nil && r.State == RolloutStalled && !reflect.DeepEqual(g.Update, old.Update) {
				tx.resume(r) // its obstacle is old news
			}
			return tx.storeGroup(&g, old), nil
		}
	}
	if err := tx.mayTouch("template", g.Template); err != nil { // its logs may show what is in the environment
		return nil, err
	}
	if tx.Level() < LevelDeployments {
		g.SecretsAt = max(g.SecretsAt, tx.newestSecret(&g))
	} else if err := cmp.Or(checkReason(g.Name, c.Reason), tx.rollOutChange(&g, old, c.Reason)); err != nil {
		return nil, err
	}
	return tx.storeGroup(&g, old), nil
}

// checkService checks the service of a group that is being written, and gives it its internal port and its cookie name.
func (tx *Tx) checkService(g, old *Group) error {
	nameDurableRoute(g)
	if err := cmp.Or(tx.followAlarms(g, old), checkStaysPrivate(g, old)); err != nil {
		return err
	}
	if tx.pending == nil { // an apply checks this before its first write
		if err := tx.checkKeepsAddress(g.Name, g.Service, nil); err != nil {
			return err
		}
	}
	if err := tx.assignInternalPort(g, old); err != nil {
		return err
	}
	if err := cmp.Or(tx.checkPasswordSecret(g, old), tx.checkCanBeRestricted(g, old), tx.checkShardRoute(g, old)); err != nil {
		return err
	}
	tx.assignCookieName(g, old)
	return tx.checkRoutes(g)
}

// storeGroup writes a checked group over the old one, which may be nil. The
// same description again changes nothing.
func (tx *Tx) storeGroup(g, old *Group) *Group {
	g.Deleting, g.CreatedAt, g.UpdatedAt = false, tx.Meta.Time, tx.Meta.Time
	g.LastScaledAt, g.WokenAt, g.RetriedAt = time.Time{}, time.Time{}, time.Time{}
	g.Completed, g.CheckWaived, g.Standalone = Completion{}, false, false
	if old == nil {
		tx.created = true
		tx.record(g.Name, Activity{Type: ActivityCreated, To: g.Desired, Cause: "the group was created"})
		tx.dateArtifacts(tx.State, Release{}, g.Release())
		return tx.put(&tx.State.Groups, g)
	}
	g.CreatedAt, g.LastScaledAt, g.WokenAt = old.CreatedAt, old.LastScaledAt, old.WokenAt
	g.RetriedAt, g.Revision = old.RetriedAt, old.Revision
	g.CheckWaived = old.CheckWaived && g.DockerChecks != nil
	if g.countsCompletions() {
		g.Completed = old.Completed
	}
	same := *g
	same.UpdatedAt, same.Standalone = old.UpdatedAt, old.Standalone
	if reflect.DeepEqual(&same, old) {
		return old
	}
	if g.Desired != old.Desired {
		g.LastScaledAt = tx.Meta.Time
		tx.record(g.Name, Activity{Type: ActivityScaled, From: old.Desired, To: g.Desired, Cause: "the group was changed"})
		tx.addOutsideChange(old, g.Desired, "the group was changed")
	}
	tx.recordBackupMethod(old, g)
	tx.dateArtifacts(tx.State, old.Release(), g.Release())
	row := tx.put(&tx.State.Groups, g)
	tx.dropUnusedVersions(old.Template)
	tx.dropMaintenance(row)
	return row
}

func (tx *Tx) resolveVersion(g *Group) error {
	t, ok := tx.Templates.Get(g.Template)
	if !ok {
		message, hint := "does not exist; group %q cannot use it", "create the template first: paceline template create %s …"
		if tx.Level() < LevelTruth { // these become a row, where the release before has other words
			message, hint = "does not exist; group %q can not use it", "create the template first: paceline template put %s …"
		}
		return Errorf(NotFound, "template", g.Template, message, g.Name).WithHint(hint, g.Template)
	}
	if g.Version == 0 {
		g.Version = t.Version
		return nil
	}
	if _, err := tx.TemplateAt(g.Template, g.Version); err != nil {
		return Errorf(NotFound, "template", g.Template, "has no version %d; its current version is %d", g.Version, t.Version)
	}
	return nil
}

// DeleteGroup marks a group: its size becomes 0, its instances are drained,
// and the reconciler then proposes [RemoveGroup].
type DeleteGroup struct {
	Group      string  `json:"group"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (DeleteGroup) Name() string { return "DeleteGroup" }

// Apply implements [Command]; its value is the [*Group].
func (c DeleteGroup) Apply(tx *Tx) (any, error) {
	g, err := tx.Groups.Lookup(c.Group)
	if err != nil {
		return nil, err
	}
	if err := tx.checkRevision("group", c.Group, c.IfRevision, g.Revision); err != nil {
		return nil, err
	}
	if g.Deleting {
		return g, nil
	}
	tx.dropDurableMap(g.Name)
	if owned := tx.keyspacesOf(g.Name); len(owned) > 0 {
		return nil, Errorf(Conflict, "group", g.Name, "owns the shards of keyspace %s", strings.Join(owned, ", ")).
			WithHint("delete that first: paceline keyspace delete %s", owned[0])
	}
	if tx.pending == nil { // an apply checks this before its first write
		if err := cmp.Or(tx.checkKeepsAddress(g.Name, nil, []string{g.Name}), tx.checkKeepsShares(g.Name, Release{})); err != nil {
			return nil, err
		}
	}
	tx.record(g.Name, Activity{Type: ActivityDeleted, From: g.Desired, Cause: "the group was deleted"})
	tx.endWatch(g.Name, "the group was deleted", Release{})
	return tx.edit(&tx.State.Groups, g, func(g *Group) {
		g.Deleting, g.MinSize, g.Desired, g.UpdatedAt = true, 0, 0, tx.Meta.Time
	}), nil
}

// RemoveGroup removes a deleted group and all that belongs to it, once no
// instance of it lives.
type RemoveGroup struct {
	Group string `json:"group"`
}

// Name implements [Command].
func (RemoveGroup) Name() string { return "RemoveGroup" }

// Apply implements [Command].
func (c RemoveGroup) Apply(tx *Tx) (any, error) {
	g, err := tx.Groups.Lookup(c.Group)
	if err != nil {
		return nil, err
	}
	if !g.Deleting {
		return nil, Errorf(Conflict, "group", c.Group, "is not being deleted")
	}
	if runs := tx.LivingRuns(c.Group); len(runs) > 0 {
		return nil, Errorf(Conflict, "group", c.Group, "still has run %d, which is %s", runs[0].ID, runs[0].State)
	}
	for id, i := range tx.InstancesOf(c.Group) {
		if !i.State.Terminal() {
			return nil, Errorf(Conflict, "group", c.Group, "still has instance %s, which is %s", id, i.State)
		}
	}

	tx.removeGroup(g)
	return g, nil
}

func (tx *Tx) removeGroup(g *Group) {
	for _, i := range collect(tx.InstancesOf(g.Name)) {
		tx.forget(g.Name, i.ID)
	}

	prefix := g.Name + "/"
	tx.delPrefix(&tx.State.Policies, prefix) // before the other kinds: all versions number the events alike
	tx.delPrefix(&tx.State.Suspensions, prefix)
	tx.del(&tx.State.Memories, g.Name)
	tx.del(&tx.State.Maintenances, g.Name)
	tx.delPrefix(&tx.State.Windows, prefix)
	tx.delPrefix(&tx.State.Decisions, prefix)
	tx.delPrefix(&tx.State.Activities, prefix)
	tx.delPrefix(&tx.State.Rollouts, prefix)
	tx.delPrefix(&tx.State.Runs, prefix)
	tx.deleteResources((*kind).isOfGroup, prefix)
	tx.delPrefix(&tx.State.heldSecrets, prefix)
	tx.sessions().Drop(g.Name)
	tx.forgetGuest(g.Name)
	tx.rememberSet(g)
	tx.rememberProject(g)
	tx.del(&tx.State.Groups, g.Name)
	tx.dropUnusedVersions(g.Template)

	if tx.IsCopy(g.Name) {
		tx.removeCopy(g.Name)
	}
}

// SetDesired changes a group's size: by hand, or as the outcome of a
// [Decision].
type SetDesired struct {
	Group string `json:"group"`
	// From, when given, refuses the change if the size has moved on.
	From   *int   `json:"from,omitempty"`
	To     int    `json:"to"`
	Reason string `json:"reason,omitempty"`
}

// Name implements [Command].
func (SetDesired) Name() string { return "SetDesired" }

// Apply implements [Command]; its value is the [*Group].
func (c SetDesired) Apply(tx *Tx) (any, error) {
	g, err := tx.Groups.Lookup(c.Group)
	if err != nil {
		return nil, err
	}
	if err := checkReason(c.Group, c.Reason); err != nil {
		return nil, err
	}
	cause := cmp.Or(c.Reason, "scaled by hand")
	tx.keepSize(g.Name)
	tx.addOutsideChange(g, c.To, cause)
	return tx.setDesired(g, c.From, c.To, cause, "")
}

// setDesired is the one place where a size changes.
func (tx *Tx) setDesired(g *Group, from *int, to int, cause, policy string) (*Group, error) {
	switch {
	case g.Deleting:
		return nil, Errorf(Conflict, "group", g.Name, "is being deleted")
	case g.EveryNode:
		return nil, g.checkScalable()
	case from != nil && *from != g.Desired:
		return nil, Errorf(Conflict, "group", g.Name, "has moved on: desired is %d, not %d", g.Desired, *from)
	case to < g.MinSize || to > g.MaxSize:
		return nil, &Error{
			Kind: Invalid, Noun: "group", Key: g.Name, Message: "is not valid",
			Fields: []FieldError{{Field: "desired", Message: fmt.Sprintf("is %d, outside [minSize %d, maxSize %d]", to, g.MinSize, g.MaxSize)}},
			Hint:   "change minSize or maxSize of the group first",
		}
	case to == g.Desired:
		return g, nil
	}
	tx.record(g.Name, Activity{Type: ActivityScaled, From: g.Desired, To: to, Cause: cause, Policy: policy})
	return tx.edit(&tx.State.Groups, g, func(g *Group) {
		g.Desired, g.LastScaledAt, g.UpdatedAt = to, tx.Meta.Time, tx.Meta.Time
	}), nil
}

// WakeGroup brings a group at size 0 up, because a request waits for an
// instance of it. Any node proposes it, and many may at once: where there is
// nothing to wake it changes nothing and is no error.
type WakeGroup struct {
	Group string `json:"group"`
}

// Name implements [Command].
func (WakeGroup) Name() string { return "WakeGroup" }

// Apply implements [Command]; its value is the [*Group].
func (c WakeGroup) Apply(tx *Tx) (any, error) {
	g, err := tx.Groups.Lookup(c.Group)
	if err != nil {
		return nil, err
	}
	if !g.Asleep() || tx.HasZeroCeiling(g) {
		return g, nil
	}
	tx.record(g.Name, Activity{Type: ActivityScaled, To: wokenSize, Cause: "woken by a request"})
	tx.addOutsideChange(g, wokenSize, "woken by a request")
	return tx.edit(&tx.State.Groups, g, func(g *Group) {
		g.Desired = wokenSize
		g.LastScaledAt, g.WokenAt, g.UpdatedAt = tx.Meta.Time, tx.Meta.Time, tx.Meta.Time
	}), nil
}

// wokenSize is the size that a group wakes to: policies make it more.
const wokenSize = 1

// Asleep reports whether the group has size 0 and a request may wake it.
func (g *Group) Asleep() bool { return g.Desired == 0 && g.MaxSize >= wokenSize && !g.Deleting }

// Closed reports whether the group is to have no instance whatever is asked of
// it: it may have none at most, or is being deleted.
func (g *Group) Closed() bool { return g.MaxSize == 0 || g.Deleting }

// RetryGroup ends a group's back-off: what is missing is launched at once,
// whatever has failed before. It is proposed from [LevelTruth] on.
type RetryGroup struct {
	Group string `json:"group"`
}

// Name implements [Command].
func (RetryGroup) Name() string { return "RetryGroup" }

// Apply implements [Command]; its value is the [*Group].
func (c RetryGroup) Apply(tx *Tx) (any, error) {
	g, err := tx.livingGroup(c.Group)
	if err != nil {
		return nil, err
	}
	tx.record(g.Name, Activity{Type: ActivityRetried, Cause: "earlier failures no longer delay launches"})
	return tx.edit(&tx.State.Groups, g, func(g *Group) { g.RetriedAt = tx.Meta.Time }), nil
}

// InZone reports whether the group may be placed in a zone.
func (g *Group) InZone(zone string) bool {
	return len(g.Zones) == 0 || slices.Contains(g.Zones, zone)
}
