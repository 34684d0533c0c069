package client

import (
	"context"
	"io"
	"net/url"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// DrillOptions say which volumes a drill loads, and how.
type DrillOptions struct {
	// RecoveryKey is that of the cluster which saved the backup.
	RecoveryKey string
	// Only names the volumes to load, as volume/GROUP; all if it is empty.
	Only []string
	// LoadBeforeStart, SkipDumpCheck and AllowUnisolated are as in [RestoreOptions].
	LoadBeforeStart []string
	SkipDumpCheck   []string
	AllowUnisolated bool
}

// The outcomes of a [DrillResult].
const (
	// DrillPassed is a volume on whose data the program was healthy.
	DrillPassed = "passed"
	// DrillFailed is a volume that did not load, or that the backup should have had, or should have had data of.
	DrillFailed = "failed"
	// DrillSkipped is a volume that could not be tried, as for lack of disk space.
	DrillSkipped = "skipped"
	// DrillNotSaved is a volume that the backup was not meant to have.
	DrillNotSaved = "not saved"
)

// DrillResult says how the drill of one group's volumes has ended.
type DrillResult struct {
	// Name is volume/GROUP.
	Name string `json:"name"`
	// Outcome is "passed", "failed", "skipped" or "not saved".
	Outcome string `json:"outcome"`
	// Node had the scratch copy, and Duration is how long it took to load and check it.
	Node     string       `json:"node,omitempty"`
	Duration fsm.Duration `json:"duration,omitzero"`
	// Empty is true if the backup has no data of one of the group's volumes. The drill fails if that holds for all that should have data.
	Empty bool `json:"empty,omitempty"`
	// Reason says what was checked, or why the volume has not passed.
	Reason string `json:"reason"`
	// Hint names the remedy.
	Hint string `json:"hint,omitempty"`
}

// DrillReport says whether the volumes of a backup can be restored.
type DrillReport struct {
	Backup BackupSummary `json:"backup"`
	// Volumes has a result for each group whose volumes the backup has or has left out.
	Volumes []DrillResult `json:"volumes"`
	// Notes say what else needs attention, such as a scratch copy that is not deleted yet.
	Notes []RestoreNote `json:"notes,omitempty"`
}

// Passed reports whether no volume has failed or was skipped.
func (r *DrillReport) Passed() bool {
	return !slices.ContainsFunc(r.Volumes, func(v DrillResult) bool { return v.Outcome == DrillFailed || v.Outcome == DrillSkipped })
}

// DrillBackup loads each volume of a backup into an isolated scratch copy, checks it, and deletes it. A volume that
// fails is no error; see [DrillReport.Passed]. The file is read once, so only the present endpoint is tried. progress
// may be nil.
func (c *Client) DrillBackup(ctx context.Context, file io.Reader, o DrillOptions, progress func(BackupProgress)) (*DrillReport, error) {
	query := url.Values{}
	setGiven(query, map[string][]string{"only": o.Only, "loadBeforeStart": o.LoadBeforeStart, "skipDumpCheck": o.SkipDumpCheck})
	setTrue(query, map[string]bool{"allowUnisolated": o.AllowUnisolated})

	last, err := c.sendBackup(ctx, "drill", query, file, o.RecoveryKey, progress)
	if err == nil && last.Drill == nil {
		return nil, &Problem{Title: "Bad response", Code: fsm.Internal, Detail: "the drill has ended without a report"}
	}
	return last.Drill, err
}
