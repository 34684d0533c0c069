package backupcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/backup/protection"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// logProgressEvery is how often the progress of one step is printed where it cannot be redrawn.
const logProgressEvery = 10 * time.Second

// progressMeter shows the progress of a backup or a restore on standard error: as one line on a terminal, and else
// as a line for each step.
type progressMeter struct {
	w          io.Writer
	isTerminal bool

	mu    sync.Mutex
	step  string
	shown time.Time
}

func newProgressMeter(out *output.Printer) *progressMeter {
	if !out.ForPeople() {
		return &progressMeter{w: io.Discard}
	}
	return &progressMeter{w: output.Unescaped(out.Stderr), isTerminal: output.IsTerminal(out.Stderr)}
}

// show prints a step's progress. It prints a new step at once, and limits how often it repeats the same step.
func (m *progressMeter) show(p client.BackupProgress) {
	m.mu.Lock()
	defer m.mu.Unlock()

	every, format := logProgressEvery, "%s\n"
	if m.isTerminal {
		every, format = time.Second/4, "\r\x1b[K%s"
	}
	isNewStep := p.Step != m.step
	if !isNewStep && time.Since(m.shown) < every {
		return
	}
	m.step, m.shown = p.Step, time.Now()

	text := shortDigests(output.EscapeField(p.Step))
	if p.Bytes > 0 && !isNewStep {
		text += ": " + partSize(p.Keys, p.Bytes)
	}
	_, _ = output.Printf(m.w, format, text)
}

func (m *progressMeter) clear() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isTerminal {
		_, _ = io.WriteString(m.w, output.EraseLine)
	}
}

// meteredUpload shows how much of a file was sent.
type meteredUpload struct {
	file  io.Reader
	meter *progressMeter
	sent  int64
}

// Read implements [io.Reader].
func (u *meteredUpload) Read(b []byte) (int, error) {
	n, err := u.file.Read(b)
	u.sent += int64(n)
	if n > 0 {
		u.meter.show(client.BackupProgress{Step: "sending and verifying the backup", Bytes: u.sent})
	}
	return n, err
}

// shortDigests shortens a SHA-256 digest at the end of a text to 12 digits.
func shortDigests(text string) string {
	const shown = 12
	before, hash, found := strings.Cut(text, "sha256:")
	if !found || len(hash) <= shown {
		return text
	}
	return before + "sha256:" + hash[:shown]
}

// partSize returns a size such as "20 keys, 1.0 MiB", without the keys if there are none.
func partSize(keys, bytes int64) string {
	size := format.Bytes(bytes)
	if bytes < 1<<10 {
		size = format.Count(int(bytes), "byte")
	}

	if keys == 0 {
		return size
	}
	return format.Count(int(keys), "key") + ", " + size
}

// showBackup prints a backup's contents, and returns an error if it is incomplete.
func showBackup(out *output.Printer, w io.Writer, s *client.BackupSummary) error {
	err := out.Report(w, s, s.ID, describeBackup(s))
	if err == nil && s.Incomplete() {
		return errors.New("the backup is intact but incomplete: what is marked as failed is not in it")
	}
	return err
}

// labeledLines is text in two columns.
type labeledLines struct{ strings.Builder }

func (l *labeledLines) add(label, format string, args ...any) {
	_, _ = output.Printf(l, "%-10s %s\n", label, fmt.Sprintf(format, args...))
}

func (l *labeledLines) addBackup(s *client.BackupSummary) {
	l.add("backup", "%s of cluster %s, saved %s", s.ID, s.ClusterID, s.CreatedAt.UTC().Format(time.RFC3339))
}

func (l *labeledLines) addNotes(notes []client.RestoreNote) {
	for _, n := range notes {
		l.add("note", "%s", n.Message)
		if n.Hint != "" {
			l.add("", "  %s", n.Hint)
		}
	}
}

func describeBackup(s *client.BackupSummary) string {
	var out labeledLines
	out.addBackup(s)
	out.add("file", "%s, SHA-256 %s", format.Bytes(s.Bytes), s.SHA256)
	out.add("state", "%s, %s, %s", format.Count(s.Groups, "group"), format.Count(s.Secrets, "secret"), format.Count(s.Certificates, "certificate"))

	for _, p := range s.Parts {
		kind, name, _ := strings.Cut(p.Name, "/")
		size := partSize(p.Keys, p.Bytes)
		if p.Files {
			size += fmt.Sprintf(" of compressed files, paused for %s", p.Paused.Std().Round(time.Millisecond))
		}
		out.add(kind, "%s: %s", shortDigests(name), size)
	}
	for _, title := range s.EmptyVolumes {
		out.add("EMPTY", "volume %s has no data in this backup", title)
	}
	if len(s.EmptyVolumes) > 0 {
		out.add("", "  %s", protection.EmptyHint)
	}
	for _, o := range s.LeftOut {
		label := "left out"
		if o.Failed {
			label = "FAILED"
		}
		out.add(label, "%s: %s", shortDigests(o.Name), o.Reason)
		if o.Output != "" {
			out.add("", "  %s", o.Output)
		}
	}
	return out.String()
}

func describeRestore(r *client.RestoreReport) string {
	var lines labeledLines
	lines.addBackup(&r.Backup)

	parts := cmp.Or(strings.Join(r.Restored, ", "), "nothing")
	if r.DryRun {
		lines.add("dry run", "nothing was changed; this is how things would be after a restore of %s", parts)
	} else {
		lines.add("restored", "%s", parts)
	}
	if len(r.Kept) > 0 {
		lines.add("kept live", "%s", strings.Join(r.Kept, ", "))
	}
	for _, change := range r.Changes {
		lines.add("change", "%s", change)
	}
	if r.FencingFloor != 0 {
		lines.add("fencing", "new revisions of keys are above %d", r.FencingFloor)
	}

	lines.addNotes(r.Notes)
	return lines.String()
}
