package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Volume describes a directory on one node that outlives the instances of its group.
type Volume struct {
	Group string `json:"group"`
	Name  string `json:"name"`
	// ID identifies the data; omitted if the state is "deleted" or "unknown".
	ID string `json:"id,omitempty"`
	// Generation identifies the current copy of the data. Every move raises it.
	Generation int64 `json:"generation,omitempty"`
	// Node holds the volume; omitted while it is pending.
	Node string `json:"node,omitempty"`
	// NodeDown is true if that node is down or not a member.
	NodeDown bool `json:"nodeDown,omitempty"`
	// State is "pending" (no node yet), "creating", "ready" (its group mounts it), "detached" (its group no longer
	// mounts it), "unused" (its group was deleted), "moving", "node_down" or "missing". It is "deleted" if only retired
	// copies are left, and "unknown" if nodes have directories of a volume that the cluster does not know.
	State string `json:"state"`
	// Reason says why the volume is missing.
	Reason string `json:"reason,omitempty"`
	// ReplaceHint says how to replace the member of a set whose volume is missing, or whose node is down. It is omitted
	// unless another member can supply the data.
	ReplaceHint string `json:"replaceHint,omitempty"`
	// Attached is true if the group exists and mounts the volume.
	Attached bool `json:"attached,omitempty"`
	// Path is where a container mounts the volume; omitted for a process.
	Path string `json:"path,omitempty"`
	// Directory is where the data is on the node; omitted if the node has not reported it.
	Directory string `json:"directory,omitempty"`
	// Bytes is the disk space that the data used when it was last measured; omitted if unknown.
	Bytes *int64 `json:"bytes,omitempty"`
	// Instance is the instance that uses the volume.
	Instance string `json:"instance,omitempty"`
	// Shared is true if other groups may mount the volume, and Guests are those that do.
	Shared bool     `json:"shared,omitempty"`
	Guests []string `json:"guests,omitempty"`
	// Held says why nothing is launched on the volume until a user deploys, restarts or rolls back the group.
	Held string `json:"held,omitempty"`
	// CopyOf is set if the group is an isolated copy from a backup. The volume is deleted with it.
	CopyOf *fsm.CopySource `json:"copyOf,omitempty"`
	// Unconfined is true if the node cannot close the volume to its other process instances.
	Unconfined bool `json:"unconfined,omitempty"`
	// Backup says how the data is protected; omitted if the volume has none, and in a group's status and the state stream.
	Backup VolumeBackup `json:"backup,omitzero"`
	// Move is the move that is under way or has failed. All volumes of a group move together.
	Move *fsm.VolumeMove `json:"move,omitempty"`
	// Progress is how far that move is; omitted if its target has not reported it.
	Progress *VolumeProgress `json:"progress,omitempty"`
	// Copies are the volume's other directories: retired ones, and those that the cluster does not know.
	Copies []VolumeCopy `json:"copies,omitempty"`
	// SilentNodes did not respond, so their sizes and directories are unknown.
	SilentNodes []string  `json:"silentNodes,omitempty"`
	CreatedAt   time.Time `json:"createdAt,omitzero"`
	// AdoptedAt is when a user last adopted a copy; omitted if none has.
	AdoptedAt time.Time `json:"adoptedAt,omitzero"`
	// Revision is shared by all volumes of a group; 0 if the cluster knows none of them.
	Revision uint64 `json:"revision"`
}

// Title names the volume as users do, as in "db/data".
func (v *Volume) Title() string { return v.Group + "/" + v.Name }

// The states of a [Volume].
const (
	VolumePending  = "pending"
	VolumeCreating = "creating"
	VolumeReady    = "ready"
	VolumeDetached = "detached"
	VolumeUnused   = "unused"
	VolumeMoving   = "moving"
	VolumeNodeDown = "node_down"
	VolumeMissing  = "missing"
	VolumeDeleted  = "deleted"
	VolumeUnknown  = "unknown"
)

// VolumeBackup says how the data of a volume is protected.
type VolumeBackup struct {
	// State is "saved", "excluded", "unprotected" (neither of those), or "unknown" (backups from below feature level 12 do
	// not record their volumes).
	State string `json:"state"`
	// Reason says why the volume is excluded or unprotected, or its state unknown, or that it was saved empty.
	Reason string `json:"reason,omitempty"`
	// Hint names the remedy for a volume that is unprotected, or was saved empty.
	Hint string `json:"hint,omitempty"`
	// SavedAt is when its last good backup began; omitted if none is known. Data that a restore has loaded has none.
	SavedAt time.Time `json:"savedAt,omitzero"`
	// Schedule saved that backup; omitted if a user saved it to a file.
	Schedule string `json:"schedule,omitempty"`
	// Empty is true if the volume's files had no data in that backup. It is recorded from feature level 13 on.
	Empty bool `json:"empty,omitempty"`
}

// The states of a [VolumeBackup].
const (
	BackupSaved       = "saved"
	BackupExcluded    = "excluded"
	BackupUnprotected = "unprotected"
	BackupUnknown     = "unknown"
)

// VolumeSummary is a mounted volume in a status.
type VolumeSummary struct {
	Group string `json:"group"`
	Name  string `json:"name"`
	// Node holds the volume.
	Node string `json:"node"`
	// Backup says how its data is protected.
	Backup VolumeBackup `json:"backup"`
}

// ReasonOldDisk begins the [Volume.Reason] of a volume that its node holds until a user adopts it.
const ReasonOldDisk = "its node's disk was cloned or reverted, so newer data may exist"

// VolumeCopy is a directory of a volume that no instance uses.
type VolumeCopy struct {
	Node string `json:"node"`
	// ID and Generation are those of the volume that the directory held.
	ID         string `json:"id"`
	Generation int64  `json:"generation"`
	// State is "retired", "deleting" (until its node has deleted it) or "unknown" (the cluster does not list it).
	State string `json:"state"`
	// Reason says why the copy was retired.
	Reason string `json:"reason,omitempty"`
	// Directory is where the data is on the node; omitted if the node has not reported it.
	Directory string `json:"directory,omitempty"`
	// DirectoryState is what the directory says of itself: "incoming", "complete", "active", "retired" or "held".
	DirectoryState string `json:"directoryState,omitempty"`
	// Bytes is the disk space that the copy uses; omitted if unknown.
	Bytes *int64 `json:"bytes,omitempty"`
	// ModifiedAt is when the data last changed; omitted if unknown.
	ModifiedAt time.Time `json:"modifiedAt,omitzero"`
	// RetiredAt is when the copy was retired.
	RetiredAt time.Time `json:"retiredAt,omitzero"`
	// Earlier is set if a revert can return the group to the copy.
	Earlier *EarlierCopy `json:"earlier,omitempty"`
}

// EarlierCopy describes a copy that a restore or a revert has replaced.
type EarlierCopy struct {
	// Default is true if it was replaced last, so that a revert without an ID returns to it.
	Default bool `json:"default,omitempty"`
	// Template and Version are what last ran on the copy, as they were numbered then; omitted if unknown.
	Template string `json:"template,omitempty"`
	Version  int    `json:"version,omitempty"`
	// ReplacedSecrets are the secrets of that version that have another value now. A revert then holds the group.
	ReplacedSecrets []string `json:"replacedSecrets,omitempty"`
}

// The states of a [VolumeCopy].
const (
	CopyRetired  = "retired"
	CopyDeleting = "deleting"
	CopyUnknown  = "unknown"
)

// VolumeDirectory is a directory of a volume as a node finds it on its disk.
type VolumeDirectory struct {
	Group      string `json:"group"`
	Name       string `json:"name"`
	ID         string `json:"id"`
	Generation int64  `json:"generation"`
	Node       string `json:"node"`
	// Path is where the data is on the node.
	Path string `json:"path"`
	// State is "incoming", "complete", "active", "retired" or "held"; omitted if the directory has no valid marker.
	State string `json:"state,omitempty"`
	// Emptied is true if the directory had files and is empty now, or was emptied while in use.
	Emptied bool `json:"emptied,omitempty"`
	// AdoptedAt is when a user last adopted the directory; omitted if none has.
	AdoptedAt time.Time `json:"adoptedAt,omitzero"`
	// Bytes is the disk space that the data used when it was last measured; omitted if unknown.
	Bytes *int64 `json:"bytes,omitempty"`
	// ModifiedAt is when the data last changed; omitted if unknown.
	ModifiedAt time.Time `json:"modifiedAt,omitzero"`
}

// The states of a [VolumeDirectory].
const (
	DirectoryIncoming = "incoming"
	DirectoryComplete = "complete"
	DirectoryActive   = "active"
	DirectoryRetired  = "retired"
	DirectoryHeld     = "held"
)

// VolumeProgress is how far the move of a group's volumes is.
type VolumeProgress struct {
	// Pass counts the passes over the files, from 1.
	Pass int `json:"pass"`
	// Files is how many files this pass has finished.
	Files int64 `json:"files"`
	// Bytes is the size of what this pass has finished, whether it was copied or found unchanged.
	Bytes int64 `json:"bytes"`
	// TotalBytes is the size of all files; 0 if unknown.
	TotalBytes int64 `json:"totalBytes"`
	// CopiedBytes is how much was transferred.
	CopiedBytes int64 `json:"copiedBytes"`
}

// NodeVolumes is what one node reports about the volumes on its disk.
type NodeVolumes struct {
	Node        string            `json:"node"`
	Directories []VolumeDirectory `json:"directories,omitempty"`
	// Progress has the moves to this node, by group.
	Progress map[string]VolumeProgress `json:"progress,omitempty"`
	// Unconfined is true if the node cannot close a volume to its other process instances.
	Unconfined bool `json:"unconfined,omitempty"`
	// FreeBytes is the free space on the file system of the volumes; omitted if unknown.
	FreeBytes *int64 `json:"freeBytes,omitempty"`
}

// MoveVolumeRequest moves all volumes of a group to another node.
type MoveVolumeRequest struct {
	// Node is the target.
	Node string `json:"node"`
	// Force begins the move although the target seems to lack the disk space.
	Force bool `json:"force,omitempty"`
}

// AdoptVolumeRequest declares a directory on a node to be the current copy of a volume.
type AdoptVolumeRequest struct {
	// Node has the directory.
	Node string `json:"node"`
	// ID selects the directory if the node has several of the volume's name.
	ID string `json:"id,omitempty"`
	// Generation selects the directory if the node has several with that ID.
	Generation int64 `json:"generation,omitempty"`
	// Force adopts the copy although a node does not respond, a newer copy exists, or the copy is retired or incomplete.
	Force bool `json:"force,omitempty"`
}

// RevertVolumesRequest returns a group to volumes that a restore or a revert has replaced.
type RevertVolumesRequest struct {
	// ID is that of one of their copies; omitted for those that were replaced last.
	ID string `json:"id,omitempty"`
}

// ListVolumes lists a page of the volumes. The filter "group" selects those of one group, and "node" those with a directory on a node.
func (c *Client) ListVolumes(ctx context.Context, opts ...Option) (*List[Volume], error) {
	return c.get[List[Volume]](ctx, path("volumes"), opts)
}

// GetVolume reads a volume.
func (c *Client) GetVolume(ctx context.Context, group, name string, opts ...Option) (*Volume, error) {
	return c.get[Volume](ctx, path("groups", group, "volumes", name), opts)
}

// MoveVolume begins to move all volumes of a group, or resumes a failed move. It returns before the move ends.
// It changes nothing if they are on that node already, or on their way there.
func (c *Client) MoveVolume(ctx context.Context, group, name string, req MoveVolumeRequest, opts ...Option) (*Volume, error) {
	return c.exchange[Volume](ctx, http.MethodPost, path("groups", group, "volumes", name, "move"), req, opts)
}

// CancelVolumeMove gives up a move that has not switched to its target yet.
func (c *Client) CancelVolumeMove(ctx context.Context, group, name string, opts ...Option) (*Volume, error) {
	return c.exchange[Volume](ctx, http.MethodDelete, path("groups", group, "volumes", name, "move"), nil, opts)
}

// DeleteVolume deletes the data of a volume and its retired copies. revision is that of the [Volume] that the user has confirmed.
func (c *Client) DeleteVolume(ctx context.Context, group, name string, revision uint64, opts ...Option) (*Volume, error) {
	return c.exchange[Volume](ctx, http.MethodDelete, path("groups", group, "volumes", name), nil, confirmed(revision, opts))
}

// DeleteVolumeCopies deletes the retired copies of a volume on a node. revision is as for [Client.DeleteVolume].
func (c *Client) DeleteVolumeCopies(ctx context.Context, group, name, node string, revision uint64, opts ...Option) (*Volume, error) {
	if node == "" { // without the parameter, the request would delete the volume itself
		return nil, fsm.Errorf(fsm.Invalid, "volume", group+"/"+name, "needs the node whose copies are to be deleted")
	}
	return c.DeleteVolume(ctx, group, name, revision, append([]Option{query("copy", node)}, opts...)...)
}

// AbandonVolume gives up the data of a volume that is missing, or of all volumes of a group whose node is down.
// The group then starts on new, empty volumes. revision is as for [Client.DeleteVolume].
func (c *Client) AbandonVolume(ctx context.Context, group, name string, revision uint64, opts ...Option) (*Volume, error) {
	return c.exchange[Volume](ctx, http.MethodPost, path("groups", group, "volumes", name, "abandon"), nil, confirmed(revision, opts))
}

// AdoptVolume makes a directory on a node the current copy of a volume that is missing or whose node is down.
// revision is as for [Client.DeleteVolume].
func (c *Client) AdoptVolume(ctx context.Context, group, name string, revision uint64, req AdoptVolumeRequest, opts ...Option) (*Volume, error) {
	return c.exchange[Volume](ctx, http.MethodPost, path("groups", group, "volumes", name, "adopt"), req, confirmed(revision, opts))
}

// RevertVolumes returns a group to its volumes from before a restore, and to their version. The present ones are kept
// as copies. It returns the group's volumes before the instance is healthy. revision is as for [Client.DeleteVolume].
func (c *Client) RevertVolumes(ctx context.Context, group string, revision uint64, req RevertVolumesRequest, opts ...Option) (*List[Volume], error) {
	return c.exchange[List[Volume]](ctx, http.MethodPost, path("groups", group, "revert-volumes"), req, confirmed(revision, opts))
}

// WithAdoptData lets a new group use the durable keys, tasks and volumes that a deleted group of its name has left. Without
// it, such a group is refused with [fsm.Conflict] and the field [fsm.AdoptDataField].
func WithAdoptData() Option { return query("adoptData", "true") }

// WithChangeVolumes lets a write or a rollback of a group drop or remount a volume. No data is deleted.
func WithChangeVolumes() Option { return query("changeVolumes", "true") }

// WithoutSizes makes a read of volumes faster: it does not ask the nodes, so it lacks sizes, directories and progress.
func WithoutSizes() Option { return query("sizes", "false") }

func confirmed(revision uint64, opts []Option) []Option {
	return append([]Option{IfRevision(revision)}, opts...)
}
