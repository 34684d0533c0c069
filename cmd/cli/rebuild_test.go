package cli_test

import (
	"cmp"
	"encoding/json"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/kindtest"
)

// withSamples runs a check on a cluster that has the sample of every kind.
func withSamples(t *testing.T, check func(*kindWorld)) {
	t.Helper()
	found := conforms(func() {
		w := newKindWorld(t, "01PRODUCTION", fsm.NewestLevel).withBasics()
		for _, s := range kindtest.Samples() {
			w.do(s.Create...)
		}
		check(w)
	})
	if found != "" {
		t.Error(found)
	}
}

func TestRebuiltClusterPlansNoChange(t *testing.T) {
	withSamples(t, func(old *kindWorld) {
		dir := filepath.Join(old.dir, "export")
		old.paceline(0, "export", dir)
		old.paceline(0, "plan", "-f", dir, "--prune")

		rebuilt := newKindWorld(t, "01REBUILT", fsm.NewestLevel)
		for _, s := range kindtest.Samples() {
			rebuilt.do(s.Secrets...)
		}
		rebuilt.paceline(0, "apply", "-f", dir)
		rebuilt.paceline(0, "plan", "-f", dir, "--prune")

		export := old.paceline(0, "export")
		expect(rebuilt.paceline(0, "export") == export, "the exports differ:\n%s\n%s", export, rebuilt.paceline(0, "export"))
		for _, s := range kindtest.Samples() {
			if s.Kind.Level != 0 {
				expect(hasFields(rebuilt.get(s.Path()), s.Fields), "the rebuilt %s is %v", s.Kind.Name, rebuilt.get(s.Path()))
			}
		}
		for _, key := range []string{"never-exported", "bmV2ZXItZXhwb3J0ZWQ", "eabKey:"} {
			expect(!strings.Contains(export, key), "the export has %s:\n%s", key, export)
		}
	})
}

func TestExportHasEveryKindForAnyClient(t *testing.T) {
	withSamples(t, func(w *kindWorld) {
		var export client.ApplyRequest
		res := w.want(http.StatusOK, fsm.RoleAdmin, request(http.MethodGet, "/v1/export"))
		expect(json.Unmarshal(res.Body.Bytes(), &export) == nil, "%s", res.Body)

		has := func(kind string) bool {
			return slices.ContainsFunc(export.Items, func(d client.Description) bool { return d.Kind == kind })
		}
		expect(has(fsm.KindPool) && has(fsm.KindACME) && has(fsm.KindBackupSchedule), "a client that names no level gets %s", res.Body)
	})
}

// Each case is refused, and leaves the state as it is.
func TestFilesLoseNothingUnreviewed(t *testing.T) {
	const acme = "kind: acme\ndirectory: https://ca.test/directory\n"
	const schedule = "kind: backup-schedule\nname: nightly\nat: 0 3 * * *\ndir: backups\n"

	withSamples(t, func(w *kindWorld) {
		for _, c := range []struct {
			file, flag string
			code       int
			want       string
		}{
			{schedule + "keep: 2", "", 2, "would lose backups"},
			{acme, "", 2, "the ACME configuration would lose the key of its external account"},
			{acme + "eabKeyId: another", "", 5, "whose key this cluster does not have"},
			{acme + "eabKeyId: account-1\neabKey: never-exported", "", 2, "eabKey"},
			{acme + "---\n" + acme, "", 2, "is already defined"},
			{"kind: acme\nemail: ops@example.com", "", 2, "directory"},
			{schedule, "--prune=acme/cluster", 2, "cannot be pruned"},
			{schedule, "--prune=secret/password", 2, "must be template, group"},
			{schedule, "--prune=volume/db", 2, "must be template, group"},
			{schedule, "--prune=widget/carts", 2, "backup-schedule"},
		} {
			digest := w.State().Digest()
			out := w.paceline(c.code, "apply", "-f", w.file("case.yaml", c.file), cmp.Or(c.flag, "--reshard=false"))
			expect(strings.Contains(out, c.want) && !strings.Contains(out, "never-exported"), "%s %s prints:\n%s", c.file, c.flag, out)
			expect(w.State().Digest() == digest, "%s %s has changed the state", c.file, c.flag)
		}
	})
}

func TestFilesDoNotResumeACME(t *testing.T) {
	withSamples(t, func(w *kindWorld) {
		drill := newKindWorld(t, "01DRILL", fsm.NewestLevel)
		drill.restore(w.State(), true)
		before, _ := drill.State().ACME()

		out := drill.paceline(0, "apply", "-f", drill.file("acme.yaml", "kind: acme\ndirectory: https://ca.test/directory\neabKeyId: account-1\nemail: drill@example.com"))
		after, _ := drill.State().ACME()
		expect(after.Email == "drill@example.com" && after.Paused && strings.Contains(out, "stays paused"), "the settings are %+v after:\n%s", after, out)
		expect(string(after.EABKey.Data) == string(before.EABKey.Data), "the key has changed")
	})
}

func TestSnapshotRestoreNamesWhatIsQuieted(t *testing.T) {
	withSamples(t, func(w *kindWorld) {
		file := filepath.Join(w.dir, "production.snapshot")
		w.paceline(0, "cluster", "snapshot", "save", file)

		out := newKindWorld(t, "01DRILL", fsm.NewestLevel).paceline(0, "cluster", "snapshot", "restore", file, "--yes")
		expect(strings.Contains(out, "crons are paused: web/sweep") && strings.Contains(out, "not managed: fleet"), "it prints: %s", out)

		out = w.paceline(0, "cluster", "snapshot", "restore", file, "--yes")
		expect(!strings.Contains(out, "resume"), "the cluster's own snapshot prints: %s", out)
	})
}

func TestDeployIgnoresStatus(t *testing.T) {
	withSamples(t, func(w *kindWorld) {
		group := kindtest.Samples()[1]
		first := w.ifMatch(group)
		changeStatus(w, group)

		deploy := request(http.MethodPost, group.Path()+"/deploy", []byte(`{"group":{"maxSize":9}}`)...)
		w.want(succeeds, fsm.RoleAdmin, deploy, first)
		w.want(http.StatusPreconditionFailed, fsm.RoleAdmin, deploy, first)
	})
}
