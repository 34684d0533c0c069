package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

// TableVolumeSets is the name of [State.VolumeSets] in a [Change].
const TableVolumeSets = "volumeSets"

// The limits of volumes.
const (
	// MaxVolumeMounts is how many volumes a template may mount below feature level 12, and MaxMountedVolumes from then on.
	MaxVolumeMounts   = 8
	MaxMountedVolumes = 16
	// MaxVolumes is how many volumes a group may have, including detached ones.
	MaxVolumes = 32
	// MaxVolumeCopies is how many retired copies a group may have before a move or an abandon is refused.
	MaxVolumeCopies = 64
)

// VolumeState is a step of a volume's life. Nothing is launched on a volume that is not ready,
// so one that is pending or creating has no data, and no other directory is ever created empty.
//
//	pending ⇄ creating ─► ready ⇄ missing
//	              └──────────────────▲
type VolumeState string

// The states of a volume.
const (
	// VolumePending has no node yet. The group's first placement chooses it.
	VolumePending VolumeState = "pending"
	// VolumeCreating waits for its node to create the directory.
	VolumeCreating VolumeState = "creating"
	// VolumeReady has its directory on its node.
	VolumeReady VolumeState = "ready"
	// VolumeMissing has no directory that is known to be the current one.
	VolumeMissing VolumeState = "missing"
)

// Volume is a directory on one node that outlives the instances of its group.
type Volume struct {
	Name string `json:"name"`
	// ID identifies the data. A volume that is abandoned or deleted and then used again gets a new one.
	ID string `json:"id"`
	// Generation identifies the current copy of the data. Every move raises it.
	Generation int64 `json:"generation"`
	// State is pending, creating, ready or missing.
	State VolumeState `json:"state"`
	// Reason says why the volume is missing.
	Reason string `json:"reason,omitempty"`
	// Attached is true if the group's version mounts the volume, or did when the group was deleted.
	Attached bool `json:"attached,omitempty"`
	// Path is where a container mounts the volume; empty for a process.
	Path string `json:"path,omitempty"`
	// Unconfirmed is true if the cluster's state may be older than the data, as after a restore. The volume is then
	// missing until a user adopts a copy.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Replaces is the ID of the abandoned volume whose place this one took.
	Replaces string `json:"replaces,omitempty"`
	// AdoptedAt is when a user last adopted a copy.
	AdoptedAt time.Time `json:"adoptedAt,omitzero"`
	// SavedAt is when the newest backup of the volume began that a user has saved without a schedule.
	SavedAt time.Time `json:"savedAt,omitzero"`
	// SavedEmpty is true if the volume had no data in that backup.
	SavedEmpty bool `json:"savedEmpty,omitempty"`
	// Started is true once the owner has started on a volume that is shared or has a seed, or its files were restored.
	Started bool `json:"started,omitempty"`
	// Reinstated is true if the volume has returned from the retired copies, so that its node may undo the retirement.
	Reinstated bool      `json:"reinstated,omitempty"`
	CreatedAt  time.Time `json:"createdAt"`
}

// MayHaveData reports whether an instance may ever have been launched on the volume.
func (v Volume) MayHaveData() bool { return v.State == VolumeReady || v.State == VolumeMissing }

// VolumeCopy is a directory that held a volume, or part of it, and is never used again.
type VolumeCopy struct {
	// Name, ID and Generation are those of the volume that the directory held.
	Name       string `json:"name"`
	ID         string `json:"id"`
	Generation int64  `json:"generation"`
	Node       string `json:"node"`
	// Reason says why the copy was retired.
	Reason string `json:"reason"`
	// Deleting is true until the node has deleted the directory. A node deletes no other directory.
	Deleting  bool      `json:"deleting,omitempty"`
	RetiredAt time.Time `json:"retiredAt"`
}

// VolumePreparation is the outcome of fetching a release's program on the node of a volume.
type VolumePreparation struct {
	Release Release `json:"release"`
	// Error says why the program could not be fetched; empty if it is there.
	Error string `json:"error,omitempty"`
}

// VolumeSet is all volumes of one group. They are on one node and move together. The set outlives
// its group, and a new group of that name can adopt it.
type VolumeSet struct {
	Group string `json:"group"`
	// Template is the group's template. Only a token that covers it can give the volumes to a new group.
	Template string `json:"template"`
	// Node holds the volumes; empty while they are pending.
	Node    string   `json:"node,omitempty"`
	Volumes []Volume `json:"volumes,omitempty"`
	// Move is the move that is under way or has failed.
	Move *VolumeMove `json:"move,omitempty"`
	// Copies are the retired directories, which stay until they are deleted.
	Copies []VolumeCopy `json:"copies,omitempty"`
	// Healthy is the last release that was healthy on the data.
	Healthy Release `json:"healthy,omitzero"`
	// Prepared is the last release whose program the node has tried to fetch.
	Prepared VolumePreparation `json:"prepared,omitzero"`
	// Held says why nothing is launched until a user deploys, restarts or rolls back the group.
	Held string `json:"held,omitempty"`
	// HeldFor is what last ran on the volumes, while the group is held after a return to them.
	HeldFor *EarlierVolumes `json:"heldFor,omitempty"`
	// Loading is the ID of the backup whose dump the volumes await. Until it is loaded, the group is not routed, and
	// groups that link it do not start.
	Loading string `json:"loading,omitempty"`
	// Load is the attempt to load that dump; nil for one that began below feature level 12.
	Load *VolumeLoad `json:"load,omitempty"`
	// RolledBack is the ID of the backup whose load was the last one, if that was rolled back.
	RolledBack string `json:"rolledBack,omitempty"`
	// Earlier are the volumes that the group can return to, the newest last.
	Earlier []EarlierVolumes `json:"earlier,omitempty"`
	// FilesByDefault is true if the files are backed up unless the group or its template says otherwise. It is false
	// for a group that had its volumes before feature level 12, so that an upgrade pauses no program.
	FilesByDefault bool `json:"filesByDefault,omitempty"`
	// ImageUser is that of the group for which the volumes were created. A group that takes them over gets it.
	ImageUser bool `json:"imageUser,omitempty"`
	// KeepsOwners is true once a version has had the volumes whose user the node did not choose. Moves and restores then
	// keep the numeric owners of the files.
	KeepsOwners bool `json:"keepsOwners,omitempty"`
	// CopyOf is set if the group is a copy from a backup. Its volumes are deleted with it.
	CopyOf *CopySource `json:"copyOf,omitempty"`
	// FormerSet is the set that the group was in when it was deleted, or when a restore took it out. It ends with the
	// next version of the group.
	FormerSet SetName `json:"formerSet,omitzero"`
	// FormerProject is the project that the group was in when it was last deleted, or "-" if it was in none.
	FormerProject string `json:"formerProject,omitempty"`
	// Guests has what is remembered of the groups that mount the shared volumes.
	Guests []VolumeGuest `json:"guests,omitempty"`
	// LastGeneration is the highest generation that a move has used.
	LastGeneration int64  `json:"lastGeneration,omitempty"`
	Revision       uint64 `json:"revision"`
}

var volumeSetTable = tableSpec[VolumeSet]{
	Name: TableVolumeSets, Noun: "volume", Key: func(v *VolumeSet) string { return v.Group },
}

// volumeKind has one row for all volumes of a group. Templates declare them.
var volumeKind = declare(kindSpec[VolumeSet]{
	name: "volume", path: "/v1/groups/{group}/volumes/{volume}", role: RoleAdmin,
	table:    &volumeSetTable,
	rows:     func(s *State) *Table[VolumeSet] { return &s.VolumeSets },
	commands: []commandEntry{entry[DeleteVolume]()},
	restore: restoreRule{
		order:    8,
		merge:    func(tx *Tx, live *State) { tx.mergeRestoredVolumes(live, live.restore.staged().state) },
		discards: nothing,
	},
})

func (vs *VolumeSet) revision() *uint64 { return &vs.Revision }

// Volume returns the volume with a name. The set may be nil.
func (vs *VolumeSet) Volume(name string) (Volume, bool) {
	k := vs.indexOf(name)
	if k < 0 {
		return Volume{}, false
	}
	return vs.Volumes[k], true
}

func (vs *VolumeSet) indexOf(name string) int {
	if vs == nil {
		return -1
	}
	return slices.IndexFunc(vs.Volumes, func(v Volume) bool { return v.Name == name })
}

// Attached returns the volumes that the group mounts. The set may be nil.
func (vs *VolumeSet) Attached() (list []Volume) {
	if vs == nil {
		return nil
	}

	for _, v := range vs.Volumes {
		if v.Attached {
			list = append(list, v)
		}
	}
	return list
}

// Title names a volume of the set as users do, as in "db/data".
func (vs *VolumeSet) Title(name string) string { return vs.Group + "/" + name }

// clone returns a copy that may be changed.
func (vs *VolumeSet) clone() *VolumeSet {
	c := *vs
	c.Volumes = slices.Clone(vs.Volumes)
	c.Copies = slices.Clone(vs.Copies)
	if vs.Move != nil {
		c.Move = new(*vs.Move)
	}
	if vs.Load != nil {
		c.Load = new(*vs.Load)
	}
	c.Earlier = slices.Clone(vs.Earlier)
	c.Guests = slices.Clone(vs.Guests)
	return &c
}

// retire lists the directory that a volume has on the set's node among the copies.
func (vs *VolumeSet) retire(v Volume, reason string, deleting bool, now time.Time) {
	if vs.Node == "" || v.State == VolumePending {
		return
	}
	vs.Copies = append(vs.Copies, VolumeCopy{
		Name: v.Name, ID: v.ID, Generation: v.Generation, Node: vs.Node, Reason: reason, Deleting: deleting, RetiredAt: now,
	})
}

// AttachedVolumes returns the set of a group that mounts volumes, or nil.
func (s *State) AttachedVolumes(group string) *VolumeSet {
	vs, _ := s.VolumeSets.Get(group)
	if vs == nil || !slices.ContainsFunc(vs.Volumes, func(v Volume) bool { return v.Attached }) {
		return nil
	}
	return vs
}

// LookupVolume returns a volume and its set.
func (s *State) LookupVolume(group, name string) (*VolumeSet, Volume, error) {
	vs, _ := s.VolumeSets.Get(group)
	v, exists := vs.Volume(name)
	if !exists {
		return nil, v, errNoVolume(group + "/" + name)
	}
	return vs, v, nil
}

func errNoVolume(title string) error {
	return Errorf(NotFound, "volume", short(title), "does not exist").WithHint("see: paceline volume list")
}

// VolumesOn returns the volumes that a node holds, as in "db/data". Retired copies do not count.
func (s *State) VolumesOn(node string) (titles []string) {
	for _, vs := range s.VolumeSets.All() {
		if vs.Node != node {
			continue
		}
		for _, v := range vs.Volumes {
			titles = append(titles, vs.Title(v.Name))
		}
	}
	return titles
}

// CheckHoldsNoVolume refuses the removal of a node that holds a volume.
func (s *State) CheckHoldsNoVolume(node string) error {
	held := s.VolumesOn(node)
	if len(held) == 0 {
		return nil
	}

	if group, _, _ := strings.Cut(held[0], "/"); s.IsCopy(group) {
		return Errorf(Conflict, "node", node, "holds volume %s, a copy from a backup", held[0]).WithHint("delete it first: paceline group delete %s", group)
	}

	more := ""
	if len(held) > 1 {
		more = fmt.Sprintf(" and %d more", len(held)-1)
	}

	err := Errorf(Conflict, "node", node, "holds volume %s%s", held[0], more)
	if s.isNodeDown(node) && s.Level() >= LevelStateful {
		return err.WithHint("start that node; %s", s.goneNodeHint(held[0]))
	}
	return err.WithHint("move it first: paceline volume move %s NODE; %s", held[0], s.goneNodeHint(held[0]))
}

// GoneNodeHint names the remedies for a volume whose node will not return, those that keep the most data first.
func GoneNodeHint(title string) string {
	group, _, _ := strings.Cut(title, "/")
	return fmt.Sprintf("if the machine is gone for good, use its disk or a copy on another node: paceline volume adopt %s NODE; "+
		"or restore a backup: paceline backup restore FILE --only volume/%s --recovery-key-file KEY; or start without the data: paceline volume abandon %[1]s", title, group)
}

// goneNodeHint is [GoneNodeHint] for an error of a command, whose words are part of the digest below [LevelSafeguards].
func (s *State) goneNodeHint(title string) string {
	if hint := s.ReplaceMemberHint(title); hint != "" && s.Level() >= LevelStateful {
		return "if the machine is gone for good, " + hint
	}
	if s.Level() >= LevelSafeguards {
		return GoneNodeHint(title)
	}
	return fmt.Sprintf("if the machine is gone for good, use its disk or a copy on another node: paceline volume adopt %s NODE; "+
		"or start without the data: paceline volume abandon %[1]s", title)
}

// newVolume returns a pending volume. Its ID differs between clusters, and from those that a recovery has forgotten.
func (tx *Tx) newVolume(group, name string) Volume {
	seed := fmt.Sprintf("%s %s/%s %d %d %d", tx.ClusterID(), group, name, tx.Meta.Term, tx.State.revision, tx.Meta.Time.UnixNano())
	return Volume{Name: name, ID: fmt.Sprintf("%016x", xxh3.HashString(seed)), Generation: 1, State: VolumePending, CreatedAt: tx.Meta.Time}
}

// storeVolumes writes a set that the caller owns. A set without a directory has no node, and an empty one no row.
func (tx *Tx) storeVolumes(vs *VolumeSet) *VolumeSet {
	vs.forgetLostEarlier()

	isBound := slices.ContainsFunc(vs.Volumes, func(v Volume) bool { return v.State != VolumePending })
	if !isBound {
		vs.Node, vs.Held, vs.Guests = "", "", nil
		vs.Healthy, vs.Prepared = Release{}, VolumePreparation{}
	}
	if vs.Held == "" {
		vs.HeldFor = nil
	}

	if len(vs.Volumes) == 0 && len(vs.Copies) == 0 {
		tx.del(&tx.State.VolumeSets, vs.Group)
		return vs
	}
	if vs.Node != "" {
		vs.bind(vs.Node)
	}
	return tx.put(&tx.State.VolumeSets, vs)
}

// bind gives the set its node, which is to create the pending volumes.
func (vs *VolumeSet) bind(node string) {
	vs.Node = node
	for k, v := range vs.Volumes {
		if v.State == VolumePending {
			vs.Volumes[k].State = VolumeCreating
		}
	}
}

// recordVolume adds an activity to a group that exists.
func (tx *Tx) recordVolume(group, format string, args ...any) {
	if tx.Groups.Has(group) {
		tx.record(group, Activity{Type: ActivityVolume, Cause: frozen.Sprintf(format, args...)})
	}
}
