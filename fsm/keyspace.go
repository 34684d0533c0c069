package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// How the keys of a keyspace are divided into shards.
const (
	// ByHash spreads the keys evenly.
	ByHash = "hash"
	// ByRange keeps neighbouring keys together.
	ByRange = "range"
	// ByDirectory names the shards of some keys, and hashes the others.
	ByDirectory = "directory"
)

// How the shards of a keyspace are placed.
const (
	// Balanced gives every owner the same number of shards.
	Balanced = "balanced"
	// Ring is consistent hashing with virtual nodes.
	Ring = "ring"
	// ByLoad moves shards away from owners that get far more requests than the others.
	ByLoad = "load"
)

// Which keys an in-memory keyspace evicts. The names are those of Redis.
const (
	// NoEviction refuses writes at the limit.
	NoEviction = "noeviction"
	// EvictVolatileTTL evicts keys that have a time to live, the soonest to expire first.
	EvictVolatileTTL = "volatile-ttl"
	// EvictAllKeysRandom evicts any key.
	EvictAllKeysRandom = "allkeys-random"
)

// Limits of keyspaces.
const (
	// HashSlots is the number of slots into which keys are hashed: those of Redis
	// Cluster. A shard is a run of them.
	HashSlots = 16384
	// MaxShards bounds the shards of all keyspaces together.
	MaxShards = 65536
	// MaxKey bounds a key, in bytes.
	MaxKey = 4 << 10

	leastShards       = 16
	usualShards       = 1024
	maxSplits         = 4096
	maxDirectory      = 10_000
	maxKeysInRow      = 256 << 10 // bytes
	usualRelease      = Duration(30 * time.Second)
	maxReleaseTimeout = time.Hour
	usualReplicas     = 3
	maxReplicas       = 5
	maxQuotaMiB       = 1 << 30
)

// Keyspace is a set of keys divided into shards. Each shard is either stored by the nodes or owned by an instance
// of a group, which manages its data.
type Keyspace struct {
	Name string `json:"name"`
	// ID distinguishes the keyspace from earlier ones with the same name, whose data a node may still hold.
	ID uint64 `json:"id,omitempty"`
	// Owners is the group whose instances own the shards. If omitted, the nodes store the data.
	Owners string `json:"owners,omitempty"`
	// Replicas is the number of nodes that store each shard, 1 to 5; by default 3, or the number of nodes if that is
	// lower.
	Replicas int `json:"replicas,omitempty"`
	// MinInSync is the number of replicas that must persist a write before it is acknowledged; by default one less
	// than Replicas, and at least 1.
	MinInSync int `json:"minInSync,omitempty"`
	// Grows is true while there are fewer than three replicas for lack of nodes. More are added as nodes join. It is
	// ignored in requests.
	Grows bool `json:"grows,omitempty"`
	// InMemory stores the data in memory only. A shard loses its data when all nodes with a replica have stopped or,
	// with one replica, when its node is down for 10 seconds.
	InMemory bool `json:"inMemory,omitempty"`
	// QuotaMiB limits the size of one copy of all keys and values, in MiB. By default only the nodes' own
	// limits apply.
	QuotaMiB int64 `json:"quotaMiB,omitempty"`
	// Eviction says which keys an in-memory keyspace deletes when memory runs short: "noeviction" (the default: writes
	// are refused), "volatile-ttl" (those that expire soonest) or "allkeys-random" (any).
	Eviction string `json:"eviction,omitempty"`
	// Replication is "primary" (the default: one replica of each shard accepts writes) or "multi" (all replicas accept
	// writes, and the last write wins).
	Replication string `json:"replication,omitempty"`
	// Transactions says what happens to a Redis MULTI or MSET that spans shards: "atomic" (the default for a new keyspace)
	// refuses it, and "per-shard" runs each shard's part separately. If it is omitted, the keyspace keeps its setting.
	// Responses omit "per-shard".
	Transactions string `json:"transactions,omitempty"`
	// Database is the number by which Redis clients select the keyspace, 1 to 255. Only admins may change it. If it is
	// omitted, the keyspace keeps its number; 0 removes it.
	Database *int `json:"database,omitempty"`
	// Strategy is the partitioning strategy: "hash" (the default), "range" or "directory".
	Strategy string `json:"strategy,omitempty"`
	// Shards is the number of shards: 1 to 16384; by default 1024, or 1 for the keyspace "default" and for one that is
	// created with a Database. A range keyspace has one more shard than it has Splits. Owners that map keys with the Go
	// package of release 0.3.0 or earlier need a power of two.
	Shards int `json:"shards,omitempty"`
	// FirstShards is the number of shards before the first split; 0 if there was none. It is ignored in requests.
	FirstShards int `json:"firstShards,omitempty"`
	// Splits are the shard boundaries of a range keyspace, in ascending order. Shard 0 holds the keys below the first
	// boundary, shard 1 starts at it, and so on.
	Splits []string `json:"splits,omitempty"`
	// Numeric compares the keys of a range keyspace as integers, so that 999 sorts before 1000. Other keys are
	// rejected.
	Numeric bool `json:"numeric,omitempty"`
	// Directory maps keys, or key prefixes ending in *, to shard numbers. The longest match wins.
	Directory map[string]int `json:"directory,omitempty"`
	// ShardNames maps names, such as "eu", to the shard numbers of a range or directory keyspace. If it is omitted, the
	// keyspace keeps its names; an empty object removes them.
	ShardNames map[string]int `json:"shardNames,omitzero"`
	// Placement is "balanced" (the default: equal shard counts), "ring" (consistent hashing with virtual nodes) or
	// "load" (similar request rates; for owners whose service routes by the keyspace).
	Placement string `json:"placement,omitempty"`
	// ReleaseTimeout is how long an owner may take to release a shard that is being moved; 30s by default. For durable
	// keys, it is the time that requests in flight get; 200ms by default.
	ReleaseTimeout Duration `json:"releaseTimeout,omitzero"`
	// Frozen disables rebalancing. Only shards whose owner has terminated are reassigned.
	Frozen bool `json:"frozen,omitempty"`
	// Durable is the group whose durable keys the keyspace maps or stores. It is ignored in requests.
	Durable string `json:"durable,omitempty"`
	// AlarmsPaused holds back the alarms and messages of the durable keys that the keyspace stores. Those that become due are delivered
	// when it is turned off. The restore of another cluster's backup turns it on.
	AlarmsPaused bool `json:"alarmsPaused,omitempty"`
	// Linked are the groups that may send messages to these durable keys, or once could. Their data is backed up, restored
	// and deleted together with this keyspace. It is ignored in requests.
	Linked []string `json:"linked,omitempty"`
	// FormerProject is the project that the group in Durable was in when it was last deleted, or "-" if it was in none. It
	// is ignored in requests.
	FormerProject string `json:"formerProject,omitempty"`
	// FormerShardKey is the shard key of the durable keys that this group had then. It is ignored in requests.
	FormerShardKey string `json:"formerShardKey,omitempty"`
	// Staged is set while a restore or a reshard fills the keyspace under a temporary name. It is ignored in requests.
	Staged *Staging `json:"staged,omitempty"`
	// Generation identifies the layout; 0 if no reshard has replaced the first one. It is ignored in requests.
	Generation uint64 `json:"generation,omitempty"`
	// Kept are the shards that the nodes still store under their numbers in an earlier layout. It is ignored in requests.
	Kept KeptRuns `json:"kept,omitempty"`
	// Reshard is the change of the layout that is under way, or else the last one. It is ignored in requests.
	Reshard *Reshard `json:"reshard,omitempty"`

	CreatedAt time.Time `json:"createdAt"`
	UpdatedAt time.Time `json:"updatedAt"`
	Revision  uint64    `json:"revision"`
}

var keyspaceTable = tableSpec[Keyspace]{
	Name: TableKeyspaces, Noun: "keyspace",
	Key: func(k *Keyspace) string { return k.Name },
}

var keyspaceKind = declare(kindSpec[Keyspace]{
	name: KindKeyspace, path: "/v1/keyspaces/{keyspace}", role: RoleDeployer, level: LevelCanaries,
	status:   []string{"id", "durable", "linked", "formerProject", "formerShardKey", "grows", "firstShards", "generation", "kept", "reshard", "createdAt", "updatedAt", "revision"},
	table:    &keyspaceTable,
	rows:     func(s *State) *Table[Keyspace] { return &s.Keyspaces },
	commands: []commandEntry{entry[PutKeyspace](), entry[DeleteKeyspace]()},
	restore: restoreRule{
		order: 10,
		merge: func(tx *Tx, live *State) {
			tx.freeShards(live)
			tx.keepKeyspaces(live)
			tx.rememberProjects(live) // the volumes have been merged by now
		},
		discards: func(live *State) bool {
			_, hasOwned := find(&live.Keyspaces, (*Keyspace).HasOwners)
			return hasOwned
		},
	},

	puts: func(c *ApplyDescriptions) []applyStep {
		return putsOf(c.Keyspaces, func(p PutKeyspace) string { return p.Keyspace.Name })
	},
	deletion:        func(name string) Command { return DeleteKeyspace{Keyspace: name} },
	isHidden:        func(s *State, k *Keyspace) bool { return k.IsReshardTarget() || s.isLeftDurableData(k) },
	export:          exportKeyspace,
	explainWrite:    (*PlanItem).explainKeyspaceWrite,
	explainDeletion: (*PlanItem).explainKeyspaceDeletion,
})

func (k *Keyspace) revision() *uint64 { return &k.Revision }

func (k Keyspace) withDefaults() Keyspace {
	k.Strategy = cmp.Or(k.Strategy, ByHash)
	if k.IsDurableMap() { // a move copies no data, so it can follow the load
		k.Placement = cmp.Or(k.Placement, ByLoad)
	}
	k.Placement = cmp.Or(k.Placement, Balanced)
	if k.Replication == Primary {
		k.Replication = "" // as it was before there was another one
	}
	if k.Transactions == PerShard {
		k.Transactions = ""
	}
	if k.Eviction == NoEviction {
		k.Eviction = ""
	}
	if k.IsDurableMap() {
		k.ReleaseTimeout = cmp.Or(k.ReleaseTimeout, durableRelease)
	} else if k.HasOwners() {
		k.ReleaseTimeout = cmp.Or(k.ReleaseTimeout, usualRelease)
	} else {
		k.Replicas = cmp.Or(k.Replicas, usualReplicas)
		if k.Multi() {
			k.MinInSync = cmp.Or(k.MinInSync, 1)
		}
		k.MinInSync = cmp.Or(k.MinInSync, max(1, k.Replicas-1))
	}
	if k.Strategy != ByRange {
		k.Shards = cmp.Or(k.Shards, usualShards)
		return k
	}
	k.Shards = cmp.Or(k.Shards, len(k.Splits)+1)
	return k
}

// Validate returns every problem of the keyspace as one error.
func (k *Keyspace) Validate() error {
	described := *k
	described.Durable = k.possibleDurableGroup()
	return described.validateAt(NewestLevel)
}

// ValidateKeyspace is [Keyspace.Validate] for the result of a reshard or a restore, at the cluster's feature level.
func (s *State) ValidateKeyspace(k *Keyspace) error {
	return k.validateAt(max(s.Level(), LevelOperations)) // release 0.3.0 applies its own rules at lower levels too
}

// validateAt is Validate for a cluster at a feature level.
func (k *Keyspace) validateAt(level int) error {
	d := k.withDefaults()
	var f fieldErrors
	f.name("name", k.Name)
	if k.HasOwners() {
		f.name("owners", k.Owners)
		d.checkReleaseTimeout(&f)
		f.check(k.Replicas == 0 && k.MinInSync == 0, "replicas", "and minInSync are for keyspaces without owners")
		f.check(!k.InMemory, "inMemory", "is for keyspaces without owners")
		f.check(k.Replication == "", "replication", "is for keyspaces without owners")
	} else {
		f.check(k.ReleaseTimeout == 0, "releaseTimeout", "is for keyspaces with owners")
		f.check(d.Replicas >= 1 && d.Replicas <= maxReplicas, "replicas", "must be between 1 and %d", maxReplicas)
		f.check(d.Replication == "" || d.Multi(), "replication", "must be primary or multi")
		f.check(!d.Multi() || !d.InMemory, "inMemory", "is not offered with the replication multi")
		f.check(!d.Multi() || d.MinInSync == 1, "minInSync", "is 1 with the replication multi, where no write waits for other nodes")
		f.check(d.MinInSync >= 1 && d.MinInSync <= d.Replicas, "minInSync", "must be between 1 and replicas, which is %d", d.Replicas)
	}
	f.check(slices.Contains([]string{ByHash, ByRange, ByDirectory}, d.Strategy), "strategy", "must be hash, range or directory")
	d.checkPlacement(&f, level)
	if d.Strategy == ByRange {
		d.checkSplits(&f)
	} else {
		f.check(len(k.Splits) == 0, "splits", "are for the strategy range")
		f.check(!k.Numeric, "numeric", "is for the strategy range")
		d.checkShardCount(&f, level)
	}
	f.check(d.Strategy == ByDirectory || len(k.Directory) == 0, "directory", "is for the strategy directory")
	d.checkDirectory(&f)
	d.checkShardNames(&f)
	d.checkMemory(&f)
	d.checkDurable(&f)
	d.validateDatabase(&f)
	d.validateTransactions(&f)
	return f.err("keyspace", k.Name)
}

func (k *Keyspace) checkReleaseTimeout(f *fieldErrors) {
	timeout := k.ReleaseTimeout.Std()
	if k.IsDurable() {
		f.check(timeout >= leastDurableRelease && timeout <= maxReleaseTimeout, "releaseTimeout", "must be between %s and %s", leastDurableRelease, maxReleaseTimeout)
		return
	}
	f.check(timeout >= time.Second && timeout <= maxReleaseTimeout, "releaseTimeout", "must be between 1s and %s", maxReleaseTimeout)
}

func (k *Keyspace) checkPlacement(f *fieldErrors, level int) {
	isByCount := k.Placement == Balanced || k.Placement == Ring
	switch {
	case level < LevelStateful:
		f.check(isByCount, "placement", "must be balanced or ring")
	case k.Placement == ByLoad:
		f.check(k.HasOwners(), "placement", "can be load only for keyspaces with owners")
	default:
		f.check(isByCount, "placement", "must be balanced, ring or load")
	}
}

func (k *Keyspace) checkMemory(f *fieldErrors) {
	f.check(k.QuotaMiB >= 0 && k.QuotaMiB <= maxQuotaMiB, "quotaMiB", "must be between 0 (no quota) and %d", maxQuotaMiB)
	f.check(k.QuotaMiB == 0 || k.IsStored(), "quotaMiB", "is for keyspaces without owners")

	isKnown := slices.Contains([]string{"", EvictVolatileTTL, EvictAllKeysRandom}, k.Eviction)
	f.check(isKnown, "eviction", "must be noeviction, volatile-ttl or allkeys-random")
	f.check(k.Eviction == "" || k.InMemory, "eviction", "is for keyspaces in memory")
}

// Quota returns the keyspace's quota in bytes; 0 for none.
func (k *Keyspace) Quota() int64 { return k.QuotaMiB << 20 }

// checkSplits reports the first fault only: there may be thousands, and errors are remembered.
func (k *Keyspace) checkSplits(f *fieldErrors) {
	f.check(k.Shards == len(k.Splits)+1, "shards", "is %d, and %d splits make %d shards; leave it out", k.Shards, len(k.Splits), len(k.Splits)+1)
	bytes := 0
	for i, from := range k.Splits {
		if err := k.CheckKey(from); err != nil {
			f.add("splits", "has a key that %s", err.(*Error).Message)
			return
		}
		if i > 0 && k.Compare(k.Splits[i-1], from) >= 0 {
			f.add("splits", "must be in ascending order: %q comes after %q", short(from), short(k.Splits[i-1]))
			return
		}
		bytes += len(from)
	}
	f.check(len(k.Splits) <= maxSplits && bytes <= maxKeysInRow, "splits", "has %d keys of %d bytes, at most %d of %d are allowed", len(k.Splits), bytes, maxSplits, maxKeysInRow)
}

// checkDirectory reports the first fault only, as checkSplits does.
func (k *Keyspace) checkDirectory(f *fieldErrors) {
	bytes := 0
	for _, key := range slices.Sorted(maps.Keys(k.Directory)) {
		if shard := k.Directory[key]; shard < 0 || shard >= k.Shards {
			f.add("directory", "names shard %d for %q; there are 0 to %d", shard, short(key), k.Shards-1)
			return
		}
		if key == "" || len(key) > MaxKey {
			f.add("directory", "has a key of %d bytes, 1 to %d are allowed", len(key), MaxKey)
			return
		}
		bytes += len(key)
	}
	f.check(len(k.Directory) <= maxDirectory && bytes <= maxKeysInRow, "directory", "has %d keys of %d bytes, at most %d of %d are allowed", len(k.Directory), bytes, maxDirectory, maxKeysInRow)
}

// short cuts a key for a message.
func short(key string) string {
	if len(key) <= 40 {
		return key
	}
	return key[:40] + "…"
}

// CheckKey refuses a key that cannot be in the keyspace.
func (k *Keyspace) CheckKey(key string) error {
	if key == "" || len(key) > MaxKey {
		return Errorf(Invalid, "key", "", "has %d bytes; 1 to %d are allowed", len(key), MaxKey)
	}
	if k.Numeric {
		if _, err := strconv.ParseInt(key, 10, 64); err != nil {
			return Errorf(Invalid, "key", short(key), "is not a whole number of 64 bits, as the keys of keyspace %s are", k.Name)
		}
	}
	return nil
}

// Compare orders two keys of a range keyspace. Both must be valid.
func (k *Keyspace) Compare(a, b string) int {
	if k.Numeric {
		x, _ := strconv.ParseInt(a, 10, 64)
		y, _ := strconv.ParseInt(b, 10, 64)
		return cmp.Compare(x, y)
	}
	return strings.Compare(a, b)
}

// PutKeyspace creates a keyspace, or changes its placement, its release timeout, its quota, its
// eviction, its transactions, the names of its shards and whether it is frozen. Only [BeginReshard] and [SplitShards] change how its keys are divided.
type PutKeyspace struct {
	Keyspace   Keyspace `json:"keyspace"`
	IfRevision *uint64  `json:"ifRevision,omitempty"`
}

// Name implements [Command].
func (PutKeyspace) Name() string { return "PutKeyspace" }

// Apply implements [Command]; its value is the [*Keyspace].
func (c PutKeyspace) Apply(tx *Tx) (any, error) {
	k := c.Keyspace
	k.FirstShards, k.Grows, k.Staged = 0, false, nil
	k.forgetReshards()
	old, exists := tx.Keyspaces.Get(k.Name)
	if exists && old.Staged != nil {
		return nil, old.CheckNotStaged()
	}
	if err := tx.markDurable(&k, old); err != nil {
		return nil, err
	}
	if exists {
		k.keepDivision(old)
	} else if k.IsStored() && k.Replicas == 0 {
		k.Replicas = min(usualReplicas, max(1, tx.Nodes.Len()))
		k.Grows = k.Replicas < usualReplicas && tx.Level() >= LevelKinds
	}
	if !exists && tx.Level() >= LevelDefaults {
		k.setRedisDefaults()
	}
	k = k.withDefaults()
	if len(k.ShardNames) == 0 {
		k.ShardNames = nil
	}
	if err := k.validateAt(tx.Level()); err != nil {
		return nil, err
	}
	if err := tx.assignDatabase(&k, old); err != nil {
		return nil, err
	}
	if nodes := tx.Nodes.Len(); k.Replicas > max(1, nodes) && (!exists || k.Replicas > old.Replicas) {
		return nil, Errorf(Invalid, "keyspace", k.Name, "wants %d replicas of each shard, and there are %d nodes", k.Replicas, nodes)
	}
	var have uint64
	if exists {
		have = old.Revision
	}
	if err := tx.checkRevision("keyspace", k.Name, c.IfRevision, have); err != nil {
		return nil, err
	}
	if k.HasOwners() && (!exists || old.Owners != k.Owners) {
		if err := tx.mayTouch("group", k.Owners); err != nil {
			return nil, err
		}
	}
	if exists {
		return tx.changeKeyspace(&k, old)
	}
	if k.InMemory && tx.Level() < LevelKinds {
		return nil, Errorf(Unavailable, "keyspace", k.Name, "cannot be in memory while a node runs an older version")
	}
	if k.Multi() && tx.Level() < LevelKinds {
		return nil, Errorf(Unavailable, "keyspace", k.Name, "cannot take writes at all replicas while a node runs an older version")
	}
	if err := tx.checkOwners(k.Owners); err != nil {
		return nil, err
	}
	if err := tx.checkTotal(k.Shards); err != nil {
		return nil, err
	}
	k.CreatedAt, k.UpdatedAt = tx.Meta.Time, tx.Meta.Time
	tx.created = true
	if k.ID = 0; k.IsStored() {
		k.ID = tx.State.revision + 1
	}
	tx.makeShards(&k)
	return tx.put(&tx.State.Keyspaces, &k), nil
}

// checkTotal refuses more shards than a cluster can have.
func (tx *Tx) checkTotal(more int) error {
	total := more
	for _, k := range tx.Keyspaces.All() {
		total += k.reservedShards()
	}
	if total > MaxShards {
		return Errorf(Exhausted, "cluster", "", "would have %d shards, at most %d are allowed", total, MaxShards).
			WithHint("give the keyspace fewer shards")
	}
	return nil
}

// checkOwners refuses a group that cannot own shards; "" stands for the nodes.
func (tx *Tx) checkOwners(group string) error {
	if group == "" {
		return nil
	}
	_, err := tx.livingGroup(group)
	return err
}

// keepDivision fills in what a description leaves out of an existing keyspace.
func (k *Keyspace) keepDivision(old *Keyspace) {
	k.Replication = cmp.Or(k.Replication, old.Replication)
	k.Transactions = cmp.Or(k.Transactions, old.Transactions)
	k.Strategy, k.Owners, k.Numeric = cmp.Or(k.Strategy, old.Strategy), cmp.Or(k.Owners, old.Owners), k.Numeric || old.Numeric
	k.InMemory = k.InMemory || old.InMemory
	k.Grows = old.Grows && (k.Replicas == 0 || k.Replicas == old.Replicas) && (k.MinInSync == 0 || k.MinInSync == old.MinInSync)
	if k.Replicas == 0 {
		k.Replicas, k.MinInSync = old.Replicas, cmp.Or(k.MinInSync, old.MinInSync)
	}
	if len(k.Splits) == 0 {
		k.Shards, k.Splits = cmp.Or(k.Shards, old.Shards), old.Splits
	}
	if len(k.Directory) == 0 {
		k.Directory = old.Directory
	}
	if k.ShardNames == nil {
		k.ShardNames = old.shardNamesIn(old.CompleteLayout(k.DescribedLayout()))
	}
	k.FirstShards = old.FirstShards
	k.Generation, k.Kept, k.Reshard = old.Generation, old.Kept, old.Reshard
}

func (tx *Tx) changeKeyspace(k, old *Keyspace) (any, error) {
	var f fieldErrors
	for _, fixed := range []struct {
		field string
		same  bool
	}{
		{"owners", k.Owners == old.Owners}, {"strategy", k.Strategy == old.Strategy}, {"shards", k.Shards == old.Shards}, {"inMemory", k.InMemory == old.InMemory},
		{"replication", k.Replication == old.Replication},
		{"numeric", k.Numeric == old.Numeric}, {"splits", slices.Equal(k.Splits, old.Splits)}, {"directory", maps.Equal(k.Directory, old.Directory)},
	} {
		isLayout := !slices.Contains([]string{"owners", "inMemory", "replication"}, fixed.field)
		if !fixed.same && isLayout && tx.Level() >= LevelOperations && !old.Multi() {
			f.add(fixed.field, "can only change by a reshard; see `paceline keyspace reshard --help`")
			continue
		}
		if !fixed.same && fixed.field == "shards" && tx.Level() >= LevelKinds && old.CheckSplit(k.Shards) == nil {
			f.add(fixed.field, "cannot change so; to split them, see `paceline keyspace reshard --help`")
			continue
		}
		f.check(fixed.same, fixed.field, "cannot change; create another keyspace, and move the data")
	}
	if err := f.err("keyspace", k.Name); err != nil {
		return nil, err
	}
	k.ID, k.CreatedAt, k.UpdatedAt, k.Revision = old.ID, old.CreatedAt, old.UpdatedAt, old.Revision
	sameForRedis := k.DatabaseNumber() == old.DatabaseNumber() && k.Transactions == old.Transactions
	sameMemory := k.QuotaMiB == old.QuotaMiB && k.Eviction == old.Eviction
	sameNames := maps.Equal(k.ShardNames, old.ShardNames)
	if sameForRedis && sameMemory && sameNames && k.Placement == old.Placement && k.ReleaseTimeout == old.ReleaseTimeout && k.Frozen == old.Frozen && k.AlarmsPaused == old.AlarmsPaused && k.Replicas == old.Replicas && k.MinInSync == old.MinInSync && k.Grows == old.Grows {
		return old, nil
	}
	k.UpdatedAt = tx.Meta.Time
	tx.replicateTargetLike(k)
	return tx.put(&tx.State.Keyspaces, k), nil
}

// growKeyspaces gives the shards of young keyspaces more replicas when there are more stores. Writes wait for a further one
// only once every shard has it.
func (tx *Tx) growKeyspaces() {
	young := slices.DeleteFunc(collect(tx.Keyspaces.All()), func(k *Keyspace) bool { return !k.Grows })
	stores := 0
	for _, s := range tx.Stores.All() {
		if s.Node != "" {
			stores++
		}
	}
	for _, old := range young {
		k := *old
		k.Replicas = max(k.Replicas, min(usualReplicas, stores))
		need := Keyspace{Replicas: k.Replicas, Replication: k.Replication}.withDefaults().MinInSync
		if !slices.ContainsFunc(tx.ReplicasOf(k.Name), func(r Replicas) bool { return len(r.InSync) < need }) {
			k.MinInSync = max(k.MinInSync, need)
		}
		k.Grows = k.Replicas < usualReplicas || k.MinInSync < need
		if k.Replicas != old.Replicas || k.MinInSync != old.MinInSync || !k.Grows {
			tx.put(&tx.State.Keyspaces, &k)
		}
	}
}

// DeleteKeyspace removes a keyspace with its shards, and the data that the nodes keep. What
// owners have stored is theirs.
type DeleteKeyspace struct {
	Keyspace   string  `json:"keyspace"`
	IfRevision *uint64 `json:"ifRevision,omitempty"`
	// Force permits a keyspace that is linked to others. It is used from [LevelProducts] on.
	Force bool `json:"force,omitempty"`
}

// Name implements [Command].
func (DeleteKeyspace) Name() string { return "DeleteKeyspace" }

// Apply implements [Command]; its value is the removed [*Keyspace].
func (c DeleteKeyspace) Apply(tx *Tx) (any, error) {
	k, err := tx.Keyspaces.Lookup(c.Keyspace)
	if err != nil {
		return nil, err
	}
	if err := tx.checkRevision("keyspace", c.Keyspace, c.IfRevision, k.Revision); err != nil {
		return nil, err
	}
	if k.IsReshardTarget() {
		return nil, k.CheckNotStaged()
	}
	if err := tx.checkDeletesDurable(k); err != nil {
		return nil, err
	}
	if err := tx.checkDeletesLinked(k); err != nil && !c.Force {
		return nil, err
	}
	tx.dropKeyspace(k.Name)
	tx.unlinkDeleted(k)
	return k, nil
}

// keyspacesOf returns the names of the keyspaces that a group's instances own.
func (s *State) keyspacesOf(group string) (names []string) {
	for name, k := range s.Keyspaces.All() {
		if k.Owners == group {
			names = append(names, name)
		}
	}
	return names
}

// shardRowKey is the key of the row with a shard.
func shardRowKey(keyspace string, shard int) string {
	return string(appendShardRowKey(make([]byte, 0, 32), keyspace, shard)) // inlined, so that a lookup allocates nothing
}

func appendShardRowKey(b []byte, keyspace string, shard int) []byte {
	first := strconv.AppendInt(make([]byte, 0, 20), int64(shard/shardsInRow*shardsInRow), 10)
	b = append(b, keyspace...)
	b = append(b, "/00000"[:1+max(0, 5-len(first))]...)
	return append(b, first...)
}

// keepKeyspaces puts the keyspaces whose data the nodes keep in the place of those that a snapshot had: it
// has none of the data. Those that only the snapshot has come back empty.
func (tx *Tx) keepKeyspaces(before *State) {
	for _, k := range collect(tx.Keyspaces.All()) {
		if old, had := before.Keyspaces.Get(k.Name); had && old.IsStored() || k.HasOwners() {
			continue
		}
		again := *k
		again.ID = tx.State.revision + 1
		again.forgetReshards()
		if _, taken := before.KeyspaceOfDatabase(k.DatabaseNumber()); taken {
			again.Database = nil
		}
		tx.makeShards(&again)
		tx.put(&tx.State.Keyspaces, &again)
	}
	for _, k := range before.Keyspaces.All() {
		if k.IsStored() {
			tx.delPrefix(&tx.State.Shards, k.Name+"/")
			saved, _ := tx.Keyspaces.Get(k.Name)
			tx.edit(&tx.State.Keyspaces, k, func(k *Keyspace) { k.keepLinks(saved) })
		}
	}
}

// makeShards makes the rows of a new keyspace.
func (tx *Tx) makeShards(k *Keyspace) {
	for first := 0; first < k.Shards; first += shardsInRow {
		if n := min(shardsInRow, k.Shards-first); k.IsStored() {
			tx.put(&tx.State.Replicas, &ReplicaRow{Keyspace: k.Name, First: first, Shards: make([]Replicas, n)})
		} else {
			tx.put(&tx.State.Shards, &ShardRow{Keyspace: k.Name, First: first, Shards: make([]Shard, n)})
		}
	}
}
