package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	typeJSONLines = "application/x-ndjson"
	// backupTimeout bounds a backup or a restore, whose dumps have limits of their own.
	backupTimeout = 72 * time.Hour
	// bulkWriteTimeout is how long the reader of a backup or an export may stall, as the other end of a pipe does.
	bulkWriteTimeout = 5 * time.Minute
	progressEvery    = 500 * time.Millisecond
)

// Backups saves and restores the whole cluster.
type Backups interface {
	// Save writes a backup. A summary means that w has a whole file, also beside an error.
	Save(ctx context.Context, w io.Writer, o client.BackupOptions, progress func(client.BackupProgress)) (*client.BackupSummary, error)
	// Restore reports no progress before it has read the file to its end. A report beside an error says what has changed.
	Restore(ctx context.Context, file io.Reader, o client.RestoreOptions, progress func(client.BackupProgress)) (*client.RestoreReport, error)
}

// driller is [Backups] that also run drills.
type driller interface {
	Drill(ctx context.Context, file io.Reader, o client.DrillOptions, progress func(client.BackupProgress)) (*client.DrillReport, error)
}

// loadParams say how volumes are loaded, by a restore or a drill.
var loadParams = []param{
	{name: "loadBeforeStart", kind: "string", doc: "The dumps whose restore command runs before the instance starts, as volume/GROUP, separated by commas."},
	{name: "skipDumpCheck", kind: "string", doc: "The dumps that count as loaded without a second dump, as volume/GROUP, separated by commas."},
	{name: "allowUnisolated", kind: "boolean", doc: "Start the copy of a process, although it can reach live services with the backup's secrets."},
}

func backupRoutes() []*route {
	const tag = "backups"
	return []*route{
		{id: "save-backup", method: http.MethodPost, path: "/v1/backup/save", tag: tag,
			summary: "Stream an encrypted backup of the state, artifacts, keys and volumes, as one JSON object per line",
			access:  Admin, write: true, noted: true, stream: true, timeout: backupTimeout,
			body: client.BackupOptions{}, bodyOptional: true, answer: client.BackupMessage{}, produces: typeJSONLines, handle: saveBackup},
		{id: "confirm-backup", method: http.MethodPost, path: "/v1/backup/confirm", tag: tag,
			summary: "Record that a streamed backup was stored, so that it counts as the last backup of its volumes",
			access:  Admin, write: true, body: client.BackupConfirmation{}, status: http.StatusNoContent, handle: confirmBackup},
		{id: "restore-backup", method: http.MethodPost, path: "/v1/backup/restore", tag: tag,
			summary: "Restore a backup with the key in Paceline-Recovery-Key, and stream the progress as one JSON object per line",
			access:  Admin, write: true, stream: true, timeout: backupTimeout,
			media: octets, answer: client.BackupMessage{}, produces: typeJSONLines, handle: restoreBackup,
			query: append([]param{
				{name: "replace", kind: "string", doc: "The live data to overwrite, separated by commas: state, keyspace/NAME or volume/GROUP."},
				{name: "keepLive", kind: "boolean", doc: "Keep the live data that replace does not name, instead of failing."},
				{name: "only", kind: "string", doc: "The parts to restore and overwrite, as in replace, or secret/NAME. Nothing else changes. It excludes replace and keepLive."},
				{name: "again", kind: "boolean", doc: "Restore the backup even if it is the one that was restored last."},
				{name: "fenceAbove", kind: "integer", doc: "A fencing number that all new revisions of keys must exceed."},
				{name: "dryRun", kind: "boolean", doc: "Change nothing, and report what the restore would change."},
				{name: "as", kind: "string", doc: "The name of a new, isolated group that gets the one volume of only. The live group stays as it is."},
			}, loadParams...)},
		{id: "drill-backup", method: http.MethodPost, path: "/v1/backup/drill", tag: tag,
			summary: "Load the volumes of a backup into scratch copies with the key in Paceline-Recovery-Key, and stream the progress as one JSON object per line",
			access:  Admin, write: true, stream: true, timeout: backupTimeout,
			media: octets, answer: client.BackupMessage{}, produces: typeJSONLines, handle: drillBackup,
			query: append([]param{{name: "only", kind: "string", doc: "The volumes to load, as volume/GROUP, separated by commas; all by default."}}, loadParams...)},
		{id: "skip-dump", method: http.MethodPost, path: "/v1/groups/{group}/skip-dump", tag: tag, summary: "Let a group serve without the dump that it awaits after a restore",
			access: Admin, write: true, answer: client.Done{}, target: groupTarget, handle: skipDump},
	}
}

// withBackups runs a backup or a restore as a stream. An error after its first line becomes the last one.
func (c *call) withBackups(run func(context.Context, Backups, *backupStream) error) error {
	if c.s.cfg.Backups == nil {
		return unavailable("does not serve backups")
	}
	if err := c.s.Confirm(c.ctx, c.caller, 0); err != nil { // this node may not know yet that the token was revoked
		return err
	}

	return c.stream(func(out *stream) error {
		lines := &backupStream{out: out}
		err := run(out.ctx, c.s.cfg.Backups, lines)
		if err != nil && out.ctx.Err() != nil {
			err = fsm.Errorf(fsm.Unavailable, "node", c.s.cfg.Node, "has ended the request, because it is shutting down or the token is no longer valid").WithHint("run the same command again")
		}
		if err != nil && out.begun {
			return lines.send(client.BackupMessage{Problem: c.problem(err), Report: lines.report})
		}
		return err
	})
}

func saveBackup(c *call) error {
	var o client.BackupOptions
	if c.gin.Request.ContentLength != 0 {
		if err := c.body(&o, nil); err != nil {
			return err
		}
	}

	return c.withBackups(func(ctx context.Context, backups Backups, lines *backupStream) error {
		summary, err := backups.Save(ctx, lines, o, lines.progress)
		if summary == nil {
			return err
		}
		return lines.send(client.BackupMessage{Summary: summary})
	})
}

func confirmBackup(c *call) error {
	var stored client.BackupConfirmation
	if err := c.body(&stored, nil); err != nil {
		return err
	}
	if stored.CreatedAt.IsZero() {
		return invalidField("backup", "", "createdAt", "is required")
	}

	confirm := fsm.ConfirmBackup{Volumes: stored.VolumeIDs, Empty: stored.EmptyVolumeIDs, StartedAt: stored.CreatedAt}
	if _, err := c.s.cfg.Cluster.Propose(c.ctx, confirm); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}

// restoreOptions reads the request of a restore, or of a drill, which has some of its parameters.
func (c *call) restoreOptions() (o client.RestoreOptions, _ error) {
	if err := c.checkMedia(octets); err != nil {
		return o, err
	}
	fence, err := strconv.ParseUint(cmp.Or(c.query.Get("fenceAbove"), "0"), 10, 64)
	if err != nil {
		return o, invalidField("query", "", "fenceAbove", "must be a number of 0 or more")
	}

	o = client.RestoreOptions{
		RecoveryKey: c.gin.Request.Header.Get(client.HeaderRecoveryKey), KeepLive: c.flag("keepLive"), Again: c.flag("again"), FenceAbove: fence,
		DryRun: c.flag("dryRun"), As: c.query.Get("as"), AllowUnisolated: c.flag("allowUnisolated"),
	}
	for name, parts := range map[string]*[]string{"replace": &o.Replace, "only": &o.Only, "loadBeforeStart": &o.LoadBeforeStart, "skipDumpCheck": &o.SkipDumpCheck} {
		if names := c.query.Get(name); names != "" {
			*parts = strings.Split(names, ",")
		}
	}

	switch { // an unset variable must not restore everything, or overwrite the live group
	case len(o.Only) == 0 && c.query.Has("only"):
		return o, invalidField("query", "", "only", "must name a part")
	case o.As == "" && c.query.Has("as"):
		return o, invalidField("query", "", "as", "must be the name of the copy")
	}
	return o, nil
}

func restoreBackup(c *call) error {
	o, err := c.restoreOptions()
	if err != nil {
		return err
	}

	return c.withBackups(func(ctx context.Context, backups Backups, lines *backupStream) error {
		file := &slowUpload{ctx: ctx, body: c.gin.Request.Body, conn: lines.out.rc}
		report, err := backups.Restore(ctx, file, o, lines.progress)
		if err != nil {
			file.discardRest()
			lines.report = report
			return err
		}
		return lines.send(client.BackupMessage{Report: report})
	})
}

func drillBackup(c *call) error {
	given, err := c.restoreOptions()
	if err != nil {
		return err
	}
	o := client.DrillOptions{
		RecoveryKey: given.RecoveryKey, Only: given.Only,
		LoadBeforeStart: given.LoadBeforeStart, SkipDumpCheck: given.SkipDumpCheck, AllowUnisolated: given.AllowUnisolated,
	}

	return c.withBackups(func(ctx context.Context, backups Backups, lines *backupStream) error {
		drills, canDrill := backups.(driller)
		if !canDrill {
			return unavailable("does not run drills")
		}

		file := &slowUpload{ctx: ctx, body: c.gin.Request.Body, conn: lines.out.rc}
		report, err := drills.Drill(ctx, file, o, lines.progress)
		if err != nil {
			file.discardRest()
			return err
		}
		return lines.send(client.BackupMessage{Drill: report})
	})
}

// slowUpload is a body that may come from a pipe.
type slowUpload struct {
	ctx       context.Context
	body      io.Reader
	conn      *http.ResponseController
	isSending bool
}

// Read implements [io.Reader].
func (u *slowUpload) Read(p []byte) (int, error) {
	_ = u.conn.SetReadDeadline(time.Now().Add(bulkWriteTimeout)) // a recorder in a test has none
	n, err := u.body.Read(p)
	_ = u.conn.SetReadDeadline(time.Time{})

	err = cmp.Or(err, u.ctx.Err())
	u.isSending = err == nil
	if err != nil && err != io.EOF {
		return n, fsm.Errorf(fsm.Invalid, "backup", "", "did not arrive whole, so nothing has changed: %v", err)
	}
	return n, err
}

// discardRest lets a client finish its upload. Otherwise it may see a broken connection instead of the error.
func (u *slowUpload) discardRest() {
	if u.isSending {
		_, _ = io.Copy(io.Discard, u)
	}
}

func skipDump(c *call) error {
	group := c.param("group")
	if _, err := c.s.cfg.Cluster.Propose(c.ctx, fsm.FinishLoad{Group: group}); err != nil {
		return err
	}
	return c.json(http.StatusOK, client.Done{Message: "group " + group + " no longer awaits its dump, and serves with what its volumes have"})
}

// writeLines sends JSON lines to a reader that may stall for a while.
func (s *stream) writeLines(b []byte) error {
	s.open(typeJSONLines)

	_ = s.rc.SetWriteDeadline(time.Now().Add(bulkWriteTimeout))
	if _, err := s.c.gin.Writer.Write(b); err != nil {
		return err
	}
	return s.flush()
}

// backupStream writes the lines of a backup or a restore. The goroutines of a dump use it too.
type backupStream struct {
	mu       sync.Mutex
	out      *stream
	step     string
	reported time.Time
	// report says what a failed restore has changed; it goes with the problem.
	report *client.RestoreReport
}

func (b *backupStream) send(m client.BackupMessage) error {
	line, err := json.Marshal(m)
	if err != nil {
		return err
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	return b.out.writeLines(append(line, '\n'))
}

// Write implements [io.Writer].
func (b *backupStream) Write(data []byte) (int, error) {
	return len(data), b.send(client.BackupMessage{Data: data})
}

func (b *backupStream) progress(p client.BackupProgress) {
	b.mu.Lock()
	isDue := p.Step != b.step || time.Since(b.reported) >= progressEvery
	if isDue {
		b.step, b.reported = p.Step, time.Now()
	}
	b.mu.Unlock()

	if isDue {
		_ = b.send(client.BackupMessage{Progress: &p}) // a client that is gone ends the context
	}
}
