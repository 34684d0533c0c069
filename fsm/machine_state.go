package fsm

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/fsm/internal/table"
)

// State is everything the cluster agrees on, at one index of the Raft log. It
// is immutable: readers take no lock and see one index.
type State struct {
	index    uint64
	term     uint64
	time     time.Time
	revision uint64
	// generation counts the forks that led to this state; a table whose owner
	// has the same number is this state's own.
	generation uint64
	// downNodesAreEmpty is true only if no down node has a living instance; false means not known.
	// It saves a scan and never changes a result, so it is neither hashed nor saved.
	downNodesAreEmpty bool
	routes            routeIndex

	Clusters         Table[ClusterInfo]
	Nodes            Table[Node]
	Artifacts        Table[Artifact]
	Templates        Table[Template]
	TemplateVersions Table[Template]
	Groups           Table[Group]
	Rollouts         Table[Rollout]
	Runs             Table[Run]
	heldSecrets      Table[heldSecret] // see SecretFor
	Instances        Table[Instance]
	GroupInstances   Table[GroupInstance]
	instanceTokens   Table[instanceToken] // see InstanceByToken
	manualLaunches   Table[manualLaunch]  // see ExtraEnvironment
	ServiceIndexes   Table[ServiceIndex]
	Sessions         affinity.Store
	Keyspaces        Table[Keyspace]
	Shards           Table[ShardRow]
	Stores           Table[Store]
	Replicas         Table[ReplicaRow]
	// Members, KeyChains and Invitations say whom the nodes let in, and Tokens whom the API does.
	Members       Table[Member]
	KeyChains     Table[KeyChain]
	Invitations   Table[Invitation]
	Tokens        Table[Token]
	Secrets       Table[Secret]
	Policies      Table[Policy]
	Suspensions   Table[Suspension]
	Memories      Table[Memory]
	Windows       Table[Window]
	Decisions     Table[Decision]
	Activities    Table[Activity]
	Requests      Table[Request]
	RequestOrder  Table[RequestAge]
	Origins       Table[Origin]
	Quarantine    Table[Quarantined]
	RemovedNodes  Table[RemovedNode]
	settingsSpans Table[settingsSpan] // see CheckRevision
	restore       restoreTable        // see Restoring

	// Notifiers are what users declare. The other three are what the leader has found and delivered.
	Notifiers      Table[Notifier]
	NotifierStates Table[NotifierState]
	Alerts         Table[Alert]
	Outbox         Table[Notification]

	Certificates Table[Certificate]
	ACMESettings Table[ACMESettings] // see ACME
	ACMEAccounts Table[ACMEAccount]
	Maintenances Table[Maintenance]

	VolumeSets Table[VolumeSet]
	Crons      Table[Cron]

	BackupSchedules Table[BackupSchedule]
	// NodePools are keyed by name.
	NodePools Table[NodePool]
	// PoolMachines are keyed by ID.
	PoolMachines Table[PoolMachine]

	erasureRecord Table[erasureRecord] // see ErasuresAfter
	erasedKeys    Table[erasedKey]

	// unknown holds snapshot sections of a newer version, written back as
	// they came.
	unknown []section
}

// NewState returns the empty state, at index 0.
func NewState() *State {
	s := &State{
		Clusters:         newTable(&clusterTable),
		Nodes:            newTable(&nodeTable),
		Artifacts:        newTable(&artifactTable),
		TemplateVersions: newTable(&templateVersionTable),
		Rollouts:         newTable(&rolloutTable),
		Runs:             newTable(&runTable),
		heldSecrets:      newTable(&heldSecretTable),
		Instances:        newTable(&instanceTable),
		GroupInstances:   newTable(&groupInstanceTable),
		instanceTokens:   newTable(&instanceTokenTable),
		manualLaunches:   newTable(&manualLaunchTable),
		ServiceIndexes:   newTable(&serviceIndexTable),
		Sessions:         affinity.NewStore(revisionField),
		Shards:           newTable(&shardTable),
		Stores:           newTable(&storeTable),
		Replicas:         newTable(&replicaTable),
		Suspensions:      newTable(&suspensionTable),
		Memories:         newTable(&memoryTable),
		Windows:          newTable(&windowTable),
		Decisions:        newTable(&decisionTable),
		Activities:       newTable(&activityTable),
		Requests:         newTable(&requestTable),
		RequestOrder:     newTable(&requestAgeTable),
		Origins:          newTable(&originTable),
		Quarantine:       newTable(&quarantineTable),
		RemovedNodes:     newTable(&removedNodeTable),
		Members:          newTable(&memberTable),
		KeyChains:        newTable(&keyChainTable),
		Invitations:      newTable(&invitationTable),
		Tokens:           newTable(&tokenTable),
		settingsSpans:    newTable(&settingsSpanTable),
		restore:          newRestoreTable(),
		NotifierStates:   newTable(&notifierStateTable),
		Alerts:           newTable(&alertTable),
		Outbox:           newTable(&outboxTable),
		Certificates:     newTable(&certificateTable),
		ACMEAccounts:     newTable(&acmeAccountTable),
		Maintenances:     newTable(&maintenanceTable),
		PoolMachines:     newTable(&poolMachineTable),
		erasureRecord:    newTable(&erasureRecordTable),
		erasedKeys:       newTable(&erasedKeyTable),
	}
	for _, k := range kinds {
		k.makeTable(s)
	}
	return s
}

// Index is the Raft log index that this state reflects.
func (s *State) Index() uint64 { return s.index }

// Term is the Raft term of the entry at Index.
func (s *State) Term() uint64 { return s.term }

// Time is the log time: the time stamped by the proposer of the last command,
// which never goes back. It stands still when nothing is written.
func (s *State) Time() time.Time { return s.time }

// Revision is the number of the last change of a row. It grows with every
// row written, several times within one index.
func (s *State) Revision() uint64 { return s.revision }

// Digest is a hash of every row, independent of the order in which the rows
// were written. Nodes at the same index must have the same digest.
func (s *State) Digest() uint64 {
	d := s.revision
	for _, t := range s.tables() {
		d += t.Digest()
	}
	return d
}

// VerifyDigest hashes every row again and says whether the rolling digest
// still matches, which it does not when memory was corrupted or a reader
// modified a row.
func (s *State) VerifyDigest() bool { return s.recomputeDigest() == s.Digest() }

func (s *State) recomputeDigest() uint64 {
	d := s.revision
	for _, t := range s.tables() {
		d += t.RecomputeDigest()
	}
	return d
}

// ClusterID is the identity that the first leader gave this cluster, or ""
// before that.
func (s *State) ClusterID() string {
	c, ok := s.Clusters.Get(clusterKey)
	if !ok {
		return ""
	}
	return c.ID
}

// laterKinds are the kinds whose tables are newer than feature level 11.
var laterKinds = slices.DeleteFunc(slices.Clone(kinds), func(k *kind) bool { return LevelOf("table "+k.Table) <= LevelOperations })

// tables lists every table in a fixed order, in which a restore gives revisions to the rows. A table that is missing
// here is neither hashed nor saved; a test compares the list with State's fields.
func (s *State) tables() []table.Any {
	all := slices.Concat([]table.Any{
		table.Of(&s.Clusters), table.Of(&s.Nodes), table.Of(&s.Templates), table.Of(&s.TemplateVersions), table.Of(&s.Groups),
		table.Of(&s.Instances), table.Of(&s.GroupInstances), table.Of(&s.instanceTokens), table.Of(&s.ServiceIndexes),
	}, affinity.Tables(&s.Sessions), []table.Any{
		table.Of(&s.Policies), table.Of(&s.Windows), table.Of(&s.Decisions), table.Of(&s.Activities),
		table.Of(&s.Requests), table.Of(&s.RequestOrder), table.Of(&s.Origins), table.Of(&s.Quarantine), table.Of(&s.RemovedNodes), &s.restore,
		table.Of(&s.Keyspaces), table.Of(&s.Shards), table.Of(&s.Stores), table.Of(&s.Replicas),
		table.Of(&s.Members), table.Of(&s.KeyChains), table.Of(&s.Invitations), table.Of(&s.Tokens), table.Of(&s.Secrets),
		table.Of(&s.Rollouts), table.Of(&s.heldSecrets), table.Of(&s.Artifacts), table.Of(&s.Suspensions), table.Of(&s.Memories), table.Of(&s.Runs),
		table.Of(&s.Notifiers), table.Of(&s.NotifierStates), table.Of(&s.Alerts), table.Of(&s.Outbox),
		table.Of(&s.Certificates), table.Of(&s.ACMESettings), table.Of(&s.ACMEAccounts), table.Of(&s.Maintenances),
		table.Of(&s.VolumeSets), table.Of(&s.Crons), table.Of(&s.BackupSchedules), table.Of(&s.NodePools), table.Of(&s.PoolMachines),
		table.Of(&s.manualLaunches), table.Of(&s.settingsSpans),
		table.Of(&s.erasureRecord), table.Of(&s.erasedKeys),
	})
	for _, k := range laterKinds {
		all = append(all, k.rows(s))
	}
	return all
}

// fork returns a state that a transaction may change. It shares every table
// with s until the transaction writes to it.
func (s *State) fork() *State {
	next := *s
	next.generation++
	if s.routes.groups != s.Groups.Digest() { // a preview has changed groups, and only a whole entry indexes them
		next.routes = routeIndex{}
	}
	return &next
}

// At returns the state placed at another index and term of the log: that of
// the snapshot which carries it.
func (s *State) At(index, term uint64) *State {
	c := s.fork()
	c.index, c.term = index, term
	return c
}
