package backupapi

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
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

const (
	// backupTimeout bounds a backup or a restore, whose dumps have limits of their own.
	backupTimeout = 72 * time.Hour
	progressEvery = 500 * time.Millisecond
)

// Backups saves and restores the whole cluster.
type Backups interface {
	// Save writes a backup. A summary means that w has a whole file, also beside an error.
	Save(ctx context.Context, w io.Writer, o client.BackupOptions, progress func(client.BackupProgress)) (*client.BackupSummary, error)
	// Restore reports no progress before it has read the file to its end. A report beside an error says what has changed.
	Restore(ctx context.Context, file io.Reader, o client.RestoreOptions, progress func(client.BackupProgress)) (*client.RestoreReport, error)
	// Drill restores a file into copies, checks them, and deletes them.
	Drill(ctx context.Context, file io.Reader, o client.DrillOptions, progress func(client.BackupProgress)) (*client.DrillReport, error)
}

// loadParams say how volumes are loaded, by a restore or a drill.
var loadParams = []api.Param{
	{Name: "loadBeforeStart", Kind: "string", Doc: "The dumps whose restore command runs before the instance starts, as volume/GROUP, separated by commas."},
	{Name: "skipDumpCheck", Kind: "string", Doc: "The dumps that count as loaded without a second dump, as volume/GROUP, separated by commas."},
	{Name: "allowUnisolated", Kind: "boolean", Doc: "Start the copy of a process, although it can reach live services with the backup's secrets."},
}

// BackupRoutes returns the routes that save, restore and drill backups.
func (h *Handlers) BackupRoutes() []*api.Route {
	const tag = "backups"
	return []*api.Route{
		{ID: "save-backup", Method: http.MethodPost, Path: "/v1/backup/save", Tag: tag,
			Summary: "Stream an encrypted backup of the state, artifacts, keys and volumes, as one JSON object per line",
			Access:  api.Admin, Write: true, Noted: true, Stream: true, Timeout: backupTimeout,
			Body: client.BackupOptions{}, BodyOptional: true, Answer: client.BackupMessage{}, Produces: api.TypeJSONLines, Handle: h.saveBackup},
		{ID: "confirm-backup", Method: http.MethodPost, Path: "/v1/backup/confirm", Tag: tag,
			Summary: "Record that a streamed backup was stored, so that it counts as the last backup of its volumes",
			Access:  api.Admin, Write: true, Body: client.BackupConfirmation{}, Status: http.StatusNoContent, Handle: confirmBackup},
		{ID: "restore-backup", Method: http.MethodPost, Path: "/v1/backup/restore", Tag: tag,
			Summary: "Restore a backup with the key in Paceline-Recovery-Key, and stream the progress as one JSON object per line",
			Access:  api.Admin, Write: true, Stream: true, Timeout: backupTimeout,
			Media: api.Octets, Answer: client.BackupMessage{}, Produces: api.TypeJSONLines, Handle: h.restoreBackup,
			Query: append([]api.Param{
				{Name: "replace", Kind: "string", Doc: "The live data to overwrite, separated by commas: state, keyspace/NAME or volume/GROUP."},
				{Name: "keepLive", Kind: "boolean", Doc: "Keep the live data that replace does not name, instead of failing."},
				{Name: "only", Kind: "string", Doc: "The parts to restore and overwrite, as in replace, or secret/NAME. Nothing else changes. It excludes replace and keepLive."},
				{Name: "force", Kind: "boolean", Doc: "Restore durable keys without the groups with which they exchange messages. Those messages can be lost or repeated."},
				{Name: "includeErased", Kind: "boolean", Doc: "Also restore the durable keys that this cluster has erased since the backup."},
				{Name: "again", Kind: "boolean", Doc: "Restore the backup even if it is the one that was restored last."},
				{Name: "fenceAbove", Kind: "integer", Doc: "A fencing number that all new revisions of keys must exceed."},
				{Name: "dryRun", Kind: "boolean", Doc: "Change nothing, and report what the restore would change."},
				{Name: "as", Kind: "string", Doc: "The name of a new, isolated group that gets the one volume of only. The live group stays as it is."},
			}, loadParams...)},
		{ID: "drill-backup", Method: http.MethodPost, Path: "/v1/backup/drill", Tag: tag,
			Summary: "Load the volumes of a backup into scratch copies with the key in Paceline-Recovery-Key, and stream the progress as one JSON object per line",
			Access:  api.Admin, Write: true, Stream: true, Timeout: backupTimeout,
			Media: api.Octets, Answer: client.BackupMessage{}, Produces: api.TypeJSONLines, Handle: h.drillBackup,
			Query: append([]api.Param{{Name: "only", Kind: "string", Doc: "The volumes to load, as volume/GROUP, separated by commas; all by default."}}, loadParams...)},
		{ID: "skip-dump", Method: http.MethodPost, Path: "/v1/groups/{group}/skip-dump", Tag: tag, Summary: "Let a group serve without the dump that it awaits after a restore",
			Access: api.Admin, Write: true, Answer: client.Done{}, Target: api.GroupTarget, Handle: skipDump},
	}
}

// streamBackup runs a backup or a restore as a stream. An error after its first line becomes the last one.
func (h *Handlers) streamBackup(c *api.Call, run func(context.Context, *backupStream) error) error {
	if h.deps.Backups == nil { // only now, so that an invalid request gets its own error
		return api.Unavailable("does not serve backups")
	}
	if err := c.ConfirmToken(); err != nil { // this node may not know yet that the token was revoked
		return err
	}

	return c.Stream(func(out *api.Stream) error {
		lines := &backupStream{out: out}
		err := run(out.Ctx, lines)
		if err != nil && out.Ctx.Err() != nil {
			err = fsm.Errorf(fsm.Unavailable, "node", c.Node(), "has ended the request, because it is shutting down or the token is no longer valid").WithHint("run the same command again")
		}
		if err != nil && out.Begun {
			return lines.send(client.BackupMessage{Problem: c.Problem(err), Report: lines.report})
		}
		return err
	})
}

func (h *Handlers) saveBackup(c *api.Call) error {
	var o client.BackupOptions
	if c.Request().ContentLength != 0 {
		if err := c.Body(&o, nil); err != nil {
			return err
		}
	}

	return h.streamBackup(c, func(ctx context.Context, lines *backupStream) error {
		summary, err := h.deps.Backups.Save(ctx, lines, o, lines.progress)
		if summary == nil {
			return err
		}
		return lines.send(client.BackupMessage{Summary: summary})
	})
}

func confirmBackup(c *api.Call) error {
	var stored client.BackupConfirmation
	if err := c.Body(&stored, nil); err != nil {
		return err
	}
	if stored.CreatedAt.IsZero() {
		return api.InvalidField("backup", "", "createdAt", "is required")
	}

	confirm := fsm.ConfirmBackup{Volumes: stored.VolumeIDs, Empty: stored.EmptyVolumeIDs, StartedAt: stored.CreatedAt}
	if _, err := c.Cluster().Propose(c.Ctx, confirm); err != nil {
		return err
	}
	return c.Empty(http.StatusNoContent)
}

// restoreOptions reads the request of a restore, or of a drill, which has some of its parameters.
func restoreOptions(c *api.Call) (o client.RestoreOptions, _ error) {
	if err := c.CheckMedia(api.Octets); err != nil {
		return o, err
	}
	fence, err := strconv.ParseUint(cmp.Or(c.Query.Get("fenceAbove"), "0"), 10, 64)
	if err != nil {
		return o, api.InvalidField("query", "", "fenceAbove", "must be a number of 0 or more")
	}

	o = client.RestoreOptions{
		RecoveryKey: c.Request().Header.Get(client.HeaderRecoveryKey), KeepLive: c.Query.Flag("keepLive"), Again: c.Query.Flag("again"), FenceAbove: fence,
		DryRun: c.Query.Flag("dryRun"), As: c.Query.Get("as"), AllowUnisolated: c.Query.Flag("allowUnisolated"), Force: c.Query.Flag("force"),
		IncludeErased: c.Query.Flag("includeErased"),
	}
	for name, parts := range map[string]*[]string{"replace": &o.Replace, "only": &o.Only, "loadBeforeStart": &o.LoadBeforeStart, "skipDumpCheck": &o.SkipDumpCheck} {
		if names := c.Query.Get(name); names != "" {
			*parts = strings.Split(names, ",")
		}
	}

	switch { // an unset variable must not restore everything, or overwrite the live group
	case len(o.Only) == 0 && c.Query.Has("only"):
		return o, api.InvalidField("query", "", "only", "must name a part")
	case o.As == "" && c.Query.Has("as"):
		return o, api.InvalidField("query", "", "as", "must be the name of the copy")
	}
	return o, nil
}

func (h *Handlers) restoreBackup(c *api.Call) error {
	o, err := restoreOptions(c)
	if err != nil {
		return err
	}

	return h.streamBackup(c, func(ctx context.Context, lines *backupStream) error {
		file := &slowUpload{ctx: ctx, body: c.Request().Body, conn: lines.out.Rc}
		report, err := h.deps.Backups.Restore(ctx, file, o, lines.progress)
		if err != nil {
			file.discardRest()
			lines.report = report
			return err
		}
		return lines.send(client.BackupMessage{Report: report})
	})
}

func (h *Handlers) drillBackup(c *api.Call) error {
	given, err := restoreOptions(c)
	if err != nil {
		return err
	}
	o := client.DrillOptions{
		RecoveryKey: given.RecoveryKey, Only: given.Only,
		LoadBeforeStart: given.LoadBeforeStart, SkipDumpCheck: given.SkipDumpCheck, AllowUnisolated: given.AllowUnisolated,
	}

	return h.streamBackup(c, func(ctx context.Context, lines *backupStream) error {
		file := &slowUpload{ctx: ctx, body: c.Request().Body, conn: lines.out.Rc}
		report, err := h.deps.Backups.Drill(ctx, file, o, lines.progress)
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
	_ = u.conn.SetReadDeadline(time.Now().Add(limits.BulkWriteTimeout)) // a recorder in a test has none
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
// The server would discard only the first megabytes of a backup.
func (u *slowUpload) discardRest() {
	if u.isSending {
		_, _ = io.Copy(io.Discard, u)
	}
}

func skipDump(c *api.Call) error {
	group := c.Param("group")
	if _, err := c.Cluster().Propose(c.Ctx, fsm.FinishLoad{Group: group}); err != nil {
		return err
	}
	return c.JSON(http.StatusOK, client.Done{Message: "group " + group + " no longer awaits its dump, and serves with what its volumes have"})
}

// backupStream writes the lines of a backup or a restore. The goroutines of a dump use it too.
type backupStream struct {
	mu       sync.Mutex
	out      *api.Stream
	step     string
	reported time.Time
	// report describes what a failed restore has changed; it goes with the problem.
	report *client.RestoreReport
}

func (b *backupStream) send(m client.BackupMessage) error {
	line, err := json.Marshal(m)
	if err != nil {
		return err
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	return b.out.WriteLines(append(line, '\n'))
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
