package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/volumes/volumecopy"
)

// uploads is a program whose volume is backed up as files, although its template has commands.
var uploads = program{hasFiles: true, savesOnStop: true}

// savedStream is what the node of the model sends for its volume.
var savedStream []byte

func needSavedStream(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("files are saved only on Linux")
	}
	if savedStream != nil {
		return
	}

	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "rows"), []byte(savedRows), 0o600); err != nil {
		t.Fatal(err)
	}

	var stream bytes.Buffer
	cfg := volumecopy.SaveConfig{Trees: []volumecopy.Tree{{Name: "data", Dir: dir}}, SpoolDir: t.TempDir(), PauseLimit: time.Minute}
	if _, err := volumecopy.Save(t.Context(), &stream, cfg); err != nil {
		t.Fatal(err)
	}
	savedStream = stream.Bytes()
}

func (w *world) SaveFiles(_ context.Context, to io.Writer, _, _ *fsm.State, _ string) (time.Duration, []string, error) {
	_, err := to.Write(savedStream)
	return time.Millisecond, nil, err
}

// RestoreFiles takes its time, and syncs only at its end. A restart of the node ends it.
func (w *world) RestoreFiles(_ context.Context, from io.Reader, st *fsm.State, group string) (string, error) {
	if stream, err := io.ReadAll(from); err != nil || !bytes.Equal(stream, savedStream) {
		return "", errors.New("it got another stream")
	}

	n, _ := st.Nodes.Get("n1")
	half := savedRows[:len(savedRows)/2]
	for _, next := range []file{{written: half}, {written: savedRows, synced: savedRows}} {
		err := w.intercept(func() error {
			w.mu.Lock()
			defer w.mu.Unlock()

			if n.Incarnation != w.incarnation {
				return errors.New("the node has restarted")
			}
			*w.files[st.AttachedVolumes(group).LoadID()] = next
			return nil
		})
		if err != nil {
			return "", err
		}
		async.Sleep(w.t.Context(), 5*time.Second)
	}
	return "", nil
}

func (w *world) Volumes(context.Context) ([]client.NodeVolumes, []string) {
	return []client.NodeVolumes{{Node: "n1", FreeBytes: w.freeBytes}}, nil
}

// change applies commands between two steps of the model, and lets it follow them.
func (w *world) change(list ...fsm.Command) {
	w.mu.Lock()
	w.isGuarded = false
	w.Must(list...)
	w.mu.Unlock()

	w.settle()
}

// redeploy gives the group a template without commands, and some volumes.
func (w *world) redeploy(size int, volumes ...string) {
	template, group := dbTemplate, dbGroup
	template.Template.Backup, template.Template.Volumes = nil, nil
	for _, name := range volumes {
		template.Template.Volumes = append(template.Template.Volumes, fsm.VolumeMount{Name: name})
	}

	group.Group.Backup.Method, group.ChangeVolumes = fsm.BackupExcluded, true
	group.Group.MinSize, group.Group.Desired = size, size
	w.change(template, group)
}

func TestFilesAreRestoredWhateverTheGroupSaysNow(t *testing.T) {
	for name, test := range map[string]struct {
		prepare       func(*world)
		failure, note string
	}{
		"no commands, and excluded": {prepare: func(w *world) { w.redeploy(1, "data") }, note: "were saved with db v1"},
		"nothing has changed":       {prepare: func(*world) {}},
		"scaled to 0":               {prepare: func(w *world) { w.redeploy(0, "data") }, note: "scaled to 0"},
		"another volume too":        {prepare: func(w *world) { w.redeploy(1, "data", "logs") }, note: "db/logs is empty"},
		"a renamed volume":          {prepare: func(w *world) { w.redeploy(0, "logs") }, failure: "the backup has data instead"},
		"a full disk":               {prepare: func(w *world) { w.freeBytes = new(int64(1 << 20)) }, failure: "live data is unchanged"},
		"volumes without a node": {prepare: func(w *world) {
			w.change(fsm.DeleteGroup{Group: "db"})
			w.change(fsm.DeleteVolume{Group: "db", Volume: "data"})
			w.redeploy(0, "data")
		}, note: "scaled to 0"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, uploads, func(w *world) {
				test.prepare(w)
				report, err := w.restore(client.RestoreOptions{})
				if (err == nil) != (test.failure == "") || !strings.Contains(explain(err), test.failure) {
					w.t.Fatalf("got %q, want %q", explain(err), test.failure)
				}

				want := liveRows
				if err == nil {
					want = savedRows
					if (len(report.Notes) == 0) != (test.note == "") || !strings.Contains(fmt.Sprint(report.Notes), test.note) {
						w.t.Errorf("the notes are %+v, want %q", report.Notes, test.note)
					}
				}

				w.cutPower()
				w.redeploy(1, "data")
				w.wantServed(want)
			})
		})
	}
}

func TestFilesThatDoNotFitOnTheirFirstNodeAreNotSent(t *testing.T) {
	inWorld(t, uploads, func(w *world) {
		w.change(fsm.ReportVolumes{Node: "n1", NodeIncarnation: 1, Reports: []fsm.VolumeReport{
			{Group: "db", ID: w.State().AttachedVolumes("db").DataID(), Generation: 1, Problem: "it is gone"},
		}})
		w.freeBytes = new(int64(1 << 20))

		if _, err := w.restore(client.RestoreOptions{}); !strings.Contains(explain(err), "paceline node drain n1") {
			w.t.Errorf("got %q", explain(err))
		}
	})
}

func TestSkippedFilesAreNotServedInPart(t *testing.T) {
	inWorld(t, uploads, func(w *world) {
		w.intercept = func(do func() error) error {
			err := do()

			w.mu.Lock()
			defer w.mu.Unlock()
			if f := w.files[w.State().AttachedVolumes("db").LoadID()]; w.State().IsLoading("db") && f != nil && f.written != "" {
				w.isGuarded = false
				w.Must(fsm.FinishLoad{Group: "db"})
			}
			return err
		}

		if _, err := w.restore(client.RestoreOptions{}); !strings.Contains(explain(err), "was skipped") {
			w.t.Errorf("got %q", explain(err))
		}
		w.wantServed("")
	})
}
