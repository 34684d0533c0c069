package fsm

import (
	"cmp"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// A group with durable keys has two keyspaces, both with Durable set to its name. Its shard map has the group's name, and
// exists while the route is durable. Its data is stored by the nodes, and outlives the route and the group. See ADR 127.

const (
	durableDataSuffix = "-data"
	durableShards     = 256

	// Owners of durable keys release nothing, so every move takes the whole timeout. It is the time for requests in flight.
	durableRelease      = Duration(200 * time.Millisecond)
	leastDurableRelease = 50 * time.Millisecond
)

// IsDurable reports whether the service has durable keys. It is false for nil, a group without a service.
func (s *Service) IsDurable() bool {
	return s != nil && s.RouteByShard != nil && s.RouteByShard.Durable
}

// DurableDataName returns the name of the keyspace that stores a group's durable keys.
func DurableDataName(group string) string { return group + durableDataSuffix }

// DurableData returns the keyspace that stores the durable keys of a group, which may have been deleted since.
func (s *State) DurableData(group string) (*Keyspace, bool) {
	return s.durableKeyspace(group, DurableDataName(group))
}

// DurableKeyspaces returns the shard map and the data of a group, if it has durable keys now.
func (s *State) DurableKeyspaces(group string) (owners, data *Keyspace, ok bool) {
	owners, hasOwners := s.durableKeyspace(group, group)
	data, hasData := s.DurableData(group)
	if !hasOwners || !hasData {
		return nil, nil, false
	}
	return owners, data, true
}

func (s *State) durableKeyspace(group, name string) (*Keyspace, bool) {
	k, exists := s.Keyspaces.Get(name)
	if !exists || group == "" || k.Durable != group {
		return nil, false
	}
	return k, true
}

func (s *State) hasDurableKeys(group string) bool {
	g, exists := s.Groups.Get(group)
	return exists && !g.Deleting && g.Service.IsDurable()
}

// nameDurableRoute gives a durable route the name of its shard map, and omits its empty lists.
func nameDurableRoute(g *Group) {
	if r := g.shardRoute(); r != nil && r.Senders != nil && len(*r.Senders) == 0 {
		editShardRoute(g, func(r *ShardRoute) { r.Senders = nil })
	}
	if r := g.shardRoute(); r != nil && r.Origins != nil && len(*r.Origins) == 0 {
		editShardRoute(g, func(r *ShardRoute) { r.Origins = nil })
	}
	if r := g.shardRoute(); r != nil && r.IdentityCookies != nil && len(*r.IdentityCookies) == 0 {
		editShardRoute(g, func(r *ShardRoute) { r.IdentityCookies = nil })
	}
	if g.Service.IsDurable() && g.Service.RouteByShard.Keyspace == "" {
		editShardRoute(g, func(r *ShardRoute) { r.Keyspace = g.Name })
	}
}

// checkDurableRoute refuses durable keys whose keyspaces cannot have their names. No other keyspace is ever adopted: the
// group's instances would reach data to which its deployer has no right.
func (tx *Tx) checkDurableRoute(g *Group) error {
	data := DurableDataName(g.Name)
	switch {
	case g.Service.RouteByShard.Keyspace != g.Name:
		return Errorf(Invalid, "group", g.Name, "has durable keys, so its shard map must have its name").
			WithHint("omit service.routeByShard.keyspace (--route-by-shard)")
	case !ValidName(data):
		return Errorf(Invalid, "group", g.Name, "has too long a name for durable keys; at most %d characters are allowed", maxName-len(durableDataSuffix))
	}

	for _, name := range []string{g.Name, data} {
		if k, exists := tx.Keyspaces.Get(name); exists && k.Durable != g.Name {
			return Errorf(Conflict, "group", g.Name, "cannot have durable keys, because they need the name of keyspace %s", name).
				WithHint("choose another name for the group, or delete that keyspace")
		}
	}
	return nil
}

// followDurableRoute creates the missing keyspaces of a group with durable keys, and drops the shard map of any other.
func (tx *Tx) followDurableRoute(group string) error {
	if !tx.hasDurableKeys(group) {
		tx.dropDurableMap(group)
		return nil
	}

	wasCreated := tx.created
	defer func() { tx.created = wasCreated }() // the request is about the group

	for _, name := range []string{group, DurableDataName(group)} {
		isDescribed := tx.pending[Ref{KindKeyspace, name}] // the same apply creates it, with its own settings
		if isDescribed || tx.Keyspaces.Has(name) {
			continue
		}
		if _, err := (PutKeyspace{Keyspace: Keyspace{Name: name}}).Apply(tx); err != nil {
			return err
		}
	}
	return nil
}

func (tx *Tx) dropDurableMap(group string) {
	if _, exists := tx.durableKeyspace(group, group); exists {
		tx.dropKeyspace(group)
	}
}

// markDurable sets Durable in a keyspace that is being written, and gives a new one the defaults of durable keys. old is
// nil for a new keyspace.
func (tx *Tx) markDurable(k, old *Keyspace) error {
	if old != nil {
		k.Durable, k.Linked = old.Durable, old.Linked
		k.FormerProject, k.FormerShardKey = old.FormerProject, old.FormerShardKey
	} else {
		k.Durable, k.Linked = tx.durableGroupOf(k.Name), nil
		k.FormerProject, k.FormerShardKey = "", ""
	}
	if !k.IsDurable() {
		return nil
	}

	if old == nil && k.Name == k.Durable {
		k.Owners = cmp.Or(k.Owners, k.Durable)
	}
	if old == nil && k.Strategy != ByRange {
		k.Shards = cmp.Or(k.Shards, durableShards)
	}
	if k.Name != k.Durable && k.HasOwners() {
		return Errorf(Invalid, "keyspace", k.Name, "stores the durable keys of group %s, so it cannot have owners", k.Durable)
	}
	return tx.mayTouch("group", k.Durable)
}

// durableGroupOf returns the group whose durable keys need a keyspace of a name, or "".
func (s *State) durableGroupOf(keyspace string) string {
	if s.hasDurableKeys(keyspace) {
		return keyspace
	}
	if group, isData := strings.CutSuffix(keyspace, durableDataSuffix); isData && s.hasDurableKeys(group) {
		return group
	}
	return ""
}

// possibleDurableGroup returns Durable as far as a description shows it, for the settings that only durable keys allow. The
// write finds the real value, and validates again.
func (k *Keyspace) possibleDurableGroup() string {
	if k.Owners == k.Name {
		return k.Name
	}
	if group, isData := strings.CutSuffix(k.Name, durableDataSuffix); isData && k.AlarmsPaused {
		return group
	}
	return ""
}

// isLeftDurableData reports whether a keyspace stores the keys of a group that no longer has durable keys. No description can
// create such a keyspace: on another cluster it would become an ordinary one, and block the name.
func (s *State) isLeftDurableData(k *Keyspace) bool {
	return k.IsDurable() && k.Staged == nil && !s.hasDurableKeys(k.Durable)
}

// checkDurable refuses the settings with which durable keys could lose data, or be torn apart.
func (k *Keyspace) checkDurable(f *fieldErrors) {
	f.check(k.IsDurableData() || !k.AlarmsPaused, "alarmsPaused", "is for the data of durable keys, which is in the keyspace GROUP%s", durableDataSuffix)

	switch {
	case !k.IsDurable():
	case k.HasOwners():
		f.check(k.Owners == k.Durable, "owners", "must be %s, whose durable keys it maps", k.Durable)
	default:
		f.check(k.Strategy == ByHash, "strategy", "must be hash for the data of durable keys")
		f.check(!k.InMemory, "inMemory", "is not offered for durable keys")
		f.check(!k.Multi(), "replication", "must be primary for durable keys")
	}
}

// checkDeletesDurable refuses to delete a keyspace that a group's durable keys need.
func (tx *Tx) checkDeletesDurable(k *Keyspace) error {
	if !k.IsDurable() || k.Staged != nil {
		return nil
	}
	if err := tx.mayTouch("group", k.Durable); err != nil {
		return err
	}

	isWritten, isApplied := tx.pending[Ref{KindGroup, k.Durable}]
	isGroupPruned := isApplied && !isWritten // an apply deletes keyspaces before groups
	if tx.hasDurableKeys(k.Durable) && !isGroupPruned {
		return Errorf(Conflict, "keyspace", k.Name, "belongs to the durable keys of group %s", k.Durable).
			WithHint("delete the group first: paceline group delete %s", k.Durable)
	}
	return nil
}

// renewDurableEpochs gives every key of a group a new epoch, because its data was replaced. That changes the path of each
// key's storage, and so ends the owners' caches and the requests in flight.
func (tx *Tx) renewDurableEpochs(group string) {
	owners, exists := tx.durableKeyspace(group, group)
	if !exists {
		return
	}

	// It fails only for a shard that does not exist.
	_ = tx.editShards(owners, owners.Shards, func(n int) int { return n }, func(_ int, s *Shard) { tx.give(s, s.Owner) })
}

// CheckRestoredKeyspace refuses to restore a keyspace into the state if it has the name of a group's durable keys, and
// is not their data.
func (s *State) CheckRestoredKeyspace(name string, saved *Keyspace) error {
	group := s.durableGroupOf(name)
	if group == "" || saved.Durable == group {
		return nil
	}
	return Errorf(Conflict, "keyspace", name, "belongs to the durable keys of group %s, but holds other data in the backup", group).
		WithHint("restore the state too, leave the keyspace out, or delete the group first")
}

// pauseRestoredAlarms decides whether the alarms of a staged keyspace wait after the switch. Another cluster may still be
// delivering its own, and all overdue ones would fire at once. A pause of the live keyspace lasts too.
func (tx *Tx) pauseRestoredAlarms(staged *Keyspace, isForeign bool) *Keyspace {
	live, exists := tx.Keyspaces.Get(staged.Staged.Name)
	isPaused := isForeign || (exists && live.AlarmsPaused)
	if !staged.IsDurable() || !isPaused {
		return staged
	}

	paused := *staged
	paused.AlarmsPaused = true
	return &paused
}

const reusesDurableKeys = "uses the durable keys that keyspace %s already has"

// DurableChanges reports that a group has begun to use the durable keys that were kept in an earlier state, if it has.
func (s *State) DurableChanges(earlier *State, group string) []string {
	if !earlier.hasDurableKeys(group) && s.hasDurableKeys(group) {
		if data, wasKept := earlier.DurableData(group); wasKept {
			return []string{frozen.Sprintf("group %s "+reusesDurableKeys, group, data.Name)}
		}
	}
	return nil
}

// explainDurable says what a group's write or deletion means for the data of its durable keys. hadData is whether that
// existed before, and old is nil for a new group.
func (i *PlanItem) explainDurable(s *State, old *Group, hadData bool) {
	wasDurable, isDurable := old != nil && old.Service.IsDurable(), s.hasDurableKeys(i.Name)
	data := DurableDataName(i.Name)

	switch {
	case isDurable && !hadData:
		i.say("stores its durable keys in the new keyspace %s", data)
	case isDurable && !wasDurable:
		i.say(reusesDurableKeys, data)
	case wasDurable && !isDurable && hadData:
		i.say("its durable keys stay, and their alarms wait; to delete them: paceline keyspace delete %s", data)
	}
	i.explainSenders(s, old)
}
