package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// BackupOptions say what a backup includes.
type BackupOptions struct {
	// Exclude names what to leave out, as keyspace/NAME or volume/GROUP.
	Exclude []string `json:"exclude,omitempty"`
}

// BackupSummary describes a backup.
type BackupSummary struct {
	// ID is a ULID, so IDs sort by creation time.
	ID string `json:"id"`
	// ClusterID is the ID of the cluster that saved the backup.
	ClusterID string    `json:"clusterId"`
	CreatedAt time.Time `json:"createdAt"`
	// Revision is the revision of the state when the backup was complete. All its fencing numbers are of earlier epochs.
	Revision uint64 `json:"revision"`
	// Bytes is the size of the file.
	Bytes int64 `json:"bytes"`
	// SHA256 is the hash of the file, in hex.
	SHA256 string `json:"sha256"`
	// Groups, Secrets and Certificates count what the state has.
	Groups       int `json:"groups"`
	Secrets      int `json:"secrets"`
	Certificates int `json:"certificates"`
	// Parts are the artifacts, keyspaces and dumps of volumes.
	Parts []BackupPart `json:"parts,omitempty"`
	// VolumeIDs are those of the volumes of which it has a good copy. That of a missing volume is none, nor is
	// that of a new version which has not been healthy.
	VolumeIDs []string `json:"volumeIds,omitempty"`
	// EmptyVolumes are the volumes, as GROUP/NAME, whose files were saved and have no data: a program may keep it in memory.
	EmptyVolumes []string `json:"emptyVolumes,omitempty"`
	// EmptyVolumeIDs are the VolumeIDs of those volumes.
	EmptyVolumeIDs []string `json:"emptyVolumeIds,omitempty"`
	// LeftOut is the data that the backup does not have.
	LeftOut []BackupOmission `json:"leftOut,omitempty"`
}

// BackupPart is an artifact, a keyspace, or the dump or the files of a group's volumes.
type BackupPart struct {
	// Name is artifact/DIGEST, keyspace/NAME or volume/GROUP.
	Name string `json:"name"`
	// Keys is the number of keys of a keyspace.
	Keys int64 `json:"keys,omitempty"`
	// Bytes is the size of the file, the dump, or the keys and values.
	Bytes int64 `json:"bytes"`
	// Files is true if the part has the files of the volumes, compressed, and not a dump.
	Files bool `json:"files,omitempty"`
	// Paused is how long the group's programs were paused for the files.
	Paused fsm.Duration `json:"paused,omitempty"`
}

// BackupOmission is data that a backup does not have.
type BackupOmission struct {
	// Name is as in a part, or volume/GROUP/NAME for a detached volume. For a part that may be empty, it is 'a good copy of volume/GROUP'.
	Name   string `json:"name"`
	Reason string `json:"reason"`
	// Output is the beginning of what a failed dump wrote to standard error, with secrets masked.
	Output string `json:"output,omitempty"`
	// Failed is true if the backup should have had it. The backup is then incomplete.
	Failed bool `json:"failed,omitempty"`
}

// Incomplete reports whether the backup lacks something that it should have had.
func (s *BackupSummary) Incomplete() bool {
	return slices.ContainsFunc(s.LeftOut, func(o BackupOmission) bool { return o.Failed })
}

// BackupProgress says how far a backup or a restore has come.
type BackupProgress struct {
	// Step is what is being done, such as "saving keyspace/orders".
	Step string `json:"step"`
	// Keys and Bytes count what the step has done.
	Keys  int64 `json:"keys,omitempty"`
	Bytes int64 `json:"bytes,omitempty"`
}

// RestoreOptions say what a restore may overwrite.
type RestoreOptions struct {
	// RecoveryKey is that of the cluster which saved the backup.
	RecoveryKey string
	// Replace names the live data to overwrite: state, keyspace/NAME or volume/GROUP.
	Replace []string
	// KeepLive keeps the live data that Replace does not name. Without it, such data makes the restore fail.
	KeepLive bool
	// Only names the parts to restore, as Replace does. They are overwritten, and nothing else changes. It excludes
	// Replace and KeepLive. It may name secrets instead, as secret/NAME.
	Only []string
	// LoadBeforeStart names dumps, as volume/GROUP, whose restore command runs before the group's instance starts.
	LoadBeforeStart []string
	// SkipDumpCheck names dumps, as volume/GROUP, that count as loaded without a second dump that shows their data.
	SkipDumpCheck []string
	// Again permits the backup that the cluster has restored last.
	Again bool
	// Force permits the data of durable keys without that of the groups with which they exchange messages.
	Force bool
	// IncludeErased also restores the durable keys that this cluster has erased since the backup.
	IncludeErased bool
	// FenceAbove is a fencing number that all new ones must exceed.
	FenceAbove uint64
	// DryRun changes nothing, and reports what the restore would change.
	DryRun bool
	// As is the name of a new, isolated group that gets the one volume/GROUP of Only. The live group stays as it is.
	As string
	// AllowUnisolated permits a copy of a process, which has the network of its node.
	AllowUnisolated bool
}

// RestoreReport says what a restore has done.
type RestoreReport struct {
	Backup BackupSummary `json:"backup"`
	// DryRun is true if nothing was changed, and the report says what a restore would do.
	DryRun bool `json:"dryRun,omitempty"`
	// Restored names what was restored: state, keyspace/NAME, volume/GROUP and secret/NAME.
	Restored []string `json:"restored"`
	// Kept names the live data that was kept in place of the backup's.
	Kept []string `json:"kept,omitempty"`
	// Changes say in sentences what was created, changed, stopped or deleted.
	Changes []string `json:"changes,omitempty"`
	// FencingFloor is below the revision of every new write to a keyspace with primary replication.
	FencingFloor uint64 `json:"fencingFloor,omitempty"`
	// Notes say what could not be brought back, or is paused.
	Notes []RestoreNote `json:"notes,omitempty"`
}

// RestoreNote is something that a restore leaves to do.
type RestoreNote struct {
	// Message says what is missing or paused.
	Message string `json:"message"`
	// Hint names the remedy.
	Hint string `json:"hint,omitempty"`
}

// BackupMessage is a line of the response to a backup, a restore or a drill. The last line has the outcome or a problem.
// If a restore has failed after it had changed something, it has a report and a problem.
type BackupMessage struct {
	// Data is the next piece of the encrypted file.
	Data     []byte          `json:"data,omitempty"`
	Progress *BackupProgress `json:"progress,omitempty"`
	Summary  *BackupSummary  `json:"summary,omitempty"`
	Report   *RestoreReport  `json:"report,omitempty"`
	Drill    *DrillReport    `json:"drill,omitempty"`
	Problem  *Problem        `json:"problem,omitempty"`
}

// SaveBackup writes an encrypted backup of the cluster to w. Without an error w has the whole file, which may still be
// [BackupSummary.Incomplete]. progress may be nil.
func (c *Client) SaveBackup(ctx context.Context, w io.Writer, o BackupOptions, progress func(BackupProgress)) (*BackupSummary, error) {
	r := newRequest(http.MethodPost, path("backup", "save"), nil)
	r.body, _ = json.Marshal(o) // texts always encode
	r.header.Set("Content-Type", "application/json")

	resp, err := c.send(ctx, r)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()

	sum := sha256.New()
	last, err := readBackupMessages(ctx, resp, io.MultiWriter(w, sum), progress)
	if err != nil {
		return nil, err
	}
	if last.Summary == nil || last.Summary.SHA256 != hex.EncodeToString(sum.Sum(nil)) {
		return nil, &Problem{Title: "Bad response", Code: fsm.Internal, Detail: "the backup was damaged on its way from the node", Hint: "save it again"}
	}
	return last.Summary, nil
}

// BackupConfirmation says that a backup was stored. Its fields are those of the backup's summary.
type BackupConfirmation struct {
	// CreatedAt is when the backup began.
	CreatedAt time.Time `json:"createdAt"`
	// VolumeIDs are those of the volumes of which it has a good copy.
	VolumeIDs []string `json:"volumeIds"`
	// EmptyVolumeIDs are those of them whose copy has no data.
	EmptyVolumeIDs []string `json:"emptyVolumeIds,omitempty"`
}

// ConfirmBackup tells the cluster that the file of [Client.SaveBackup] is safely stored, so that it counts as the last
// backup of its volumes.
func (c *Client) ConfirmBackup(ctx context.Context, s *BackupSummary, opts ...Option) error {
	stored := BackupConfirmation{CreatedAt: s.CreatedAt, VolumeIDs: s.VolumeIDs, EmptyVolumeIDs: s.EmptyVolumeIDs}
	return c.act(ctx, http.MethodPost, path("backup", "confirm"), stored, opts)
}

// RestoreBackup restores a backup. The file is read once, so only the present endpoint is tried. progress may be nil.
// If a dump was not loaded, the error comes with a report of what has changed.
func (c *Client) RestoreBackup(ctx context.Context, file io.Reader, o RestoreOptions, progress func(BackupProgress)) (*RestoreReport, error) {
	query := url.Values{
		"keepLive": {strconv.FormatBool(o.KeepLive)}, "again": {strconv.FormatBool(o.Again)}, "fenceAbove": {strconv.FormatUint(o.FenceAbove, 10)},
	}
	setGiven(query, map[string][]string{"replace": o.Replace, "only": o.Only, "loadBeforeStart": o.LoadBeforeStart, "skipDumpCheck": o.SkipDumpCheck})
	setTrue(query, map[string]bool{"dryRun": o.DryRun, "allowUnisolated": o.AllowUnisolated, "force": o.Force, "includeErased": o.IncludeErased})
	if o.As != "" {
		query.Set("as", o.As)
	}

	last, err := c.sendBackup(ctx, "restore", query, file, o.RecoveryKey, progress)
	if err == nil && last.Report == nil {
		return nil, &Problem{Title: "Bad response", Code: fsm.Internal, Detail: "the restore has ended without a report"}
	}
	return last.Report, err
}

// setGiven sets the parameters that are not empty.
func setGiven(query url.Values, lists map[string][]string) {
	for name, list := range lists {
		if len(list) > 0 {
			query.Set(name, strings.Join(list, ","))
		}
	}
}

func setTrue(query url.Values, flags map[string]bool) {
	for name, isSet := range flags {
		if isSet {
			query.Set(name, "true")
		}
	}
}

// sendBackup posts a backup file to the present endpoint, and returns the last message of the response.
func (c *Client) sendBackup(ctx context.Context, verb string, query url.Values, file io.Reader, recoveryKey string, progress func(BackupProgress)) (BackupMessage, error) {
	base := c.endpoints[c.current.Load()]
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, base+path("backup", verb)+"?"+query.Encode(), io.NopCloser(file))
	if err != nil {
		return BackupMessage{}, invalid("%v", err)
	}
	req.Header.Set("Content-Type", "application/octet-stream")
	req.Header.Set("Expect", "100-continue") // a refusal comes before the bytes
	req.Header.Set(HeaderRecoveryKey, recoveryKey)
	if token := cmp.Or(c.token, c.local.of(base, true)); token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}

	resp, err := c.http.Do(req)
	if err != nil {
		return BackupMessage{}, unreachable(ctx, req.URL.Host, err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode >= http.StatusBadRequest {
		return BackupMessage{}, problemOf(resp)
	}
	return readBackupMessages(ctx, resp, io.Discard, progress)
}

// readBackupMessages returns the last message of a response. It is empty if the response broke off.
func readBackupMessages(ctx context.Context, resp *http.Response, data io.Writer, progress func(BackupProgress)) (BackupMessage, error) {
	lines := json.NewDecoder(resp.Body)
	for {
		var m BackupMessage
		if err := lines.Decode(&m); err != nil {
			p := unreachable(ctx, resp.Request.URL.Host, err)
			p.Hint = "the node stopped responding before it had finished; run the same command again"
			if errors.Is(ctx.Err(), context.Canceled) {
				p.Hint = "it had not finished; run the same command again"
			}
			return BackupMessage{}, p
		}

		switch {
		case m.Problem != nil:
			return m, m.Problem
		case m.Summary != nil || m.Report != nil || m.Drill != nil:
			return m, nil
		case m.Progress != nil && progress != nil:
			progress(*m.Progress)
		}
		if _, err := data.Write(m.Data); err != nil {
			return BackupMessage{}, err
		}
	}
}

// SkipDump lets a group that awaits the dump of a backup serve with what its volumes have.
func (c *Client) SkipDump(ctx context.Context, group string, opts ...Option) (*Done, error) {
	return c.exchange[Done](ctx, http.MethodPost, path("groups", group, "skip-dump"), nil, opts)
}
