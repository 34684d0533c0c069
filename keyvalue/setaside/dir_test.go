package setaside_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/keyvalue/setaside"
	"github.com/pacelinehq/paceline/sharding/aside"
	"github.com/pacelinehq/paceline/sharding/replica"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var someEntries = slices.Values([]*replica.Entry{
	{Number: 7, Key: "a", Value: "text", At: 1000}, {Number: 9, Key: "gone", At: 5, Deleted: true}, {Number: 8, Key: "\xff", Value: "\xfe"},
})

func verdicts(d *setaside.Dir) (list []string) {
	for _, c := range d.List() {
		list = append(list, c.Keyspace+" "+c.Verdict())
	}
	return list
}

// Runbooks import every *.jsonl, so only the values may match that, in the form of release 0.6.0.
func TestValuesAreLinesForImport(t *testing.T) {
	path := filepath.Join(t.TempDir(), "store.set-aside")
	must(t, setaside.Open(path).Save(aside.Origin{Keyspace: "orders", Shard: 5}, someEntries))

	files, err := filepath.Glob(filepath.Join(path, "*.jsonl"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the files are %v: %v", files, err)
	}
	const want = `{"key":"a","revision":7,"expiresAt":"1970-01-01T00:00:01Z","value":"text"}
{"key":"","revision":8,"base64":"/g==","keyBase64":"/w=="}
`
	if got, err := os.ReadFile(files[0]); err != nil || string(got) != want {
		t.Errorf("the file has %s%v", got, err)
	}

	all, _ := filepath.Glob(filepath.Join(path, "orders.5.*"))
	for _, file := range all {
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 || len(all) != 3 {
			t.Errorf("%s, of %d files: %v, %v", file, len(all), info.Mode(), err)
		}
	}
}

func TestALossLastsUntilItIsAcknowledged(t *testing.T) {
	path := t.TempDir()
	d := setaside.Open(path)
	for _, origin := range []aside.Origin{
		{Keyspace: "orders", IsProven: true}, {Keyspace: "orders", Shard: 1}, {Keyspace: "orders", IsObsolete: true}, {Keyspace: "users", IsProven: true},
	} {
		must(t, d.Save(origin, someEntries))
	}

	must(t, d.Delete("orders"))
	if got, want := verdicts(setaside.Open(path)), []string{"orders lost", "orders pending", "users lost"}; !slices.Equal(got, want) {
		t.Fatalf("a deletion has left %v, want %v", got, want)
	}

	must(t, d.Acknowledge("orders"))
	d = setaside.Open(path)
	if losses := d.Losses(); len(losses) != 1 || !losses["users"].IsProven {
		t.Errorf("after a restart, the losses are %+v", losses)
	}

	must(t, d.Delete("orders"))
	if left, _ := filepath.Glob(filepath.Join(path, "orders.*")); len(left) != 3 || !d.List()[0].IsPending() || d.List()[0].Report.IsAcknowledged {
		t.Errorf("only the pending copy should be left, and not acknowledged: %v", left)
	}
}

func TestFilesThatAnOperatorChanges(t *testing.T) {
	path := t.TempDir()
	d := setaside.Open(path)
	must(t, d.Save(aside.Origin{Keyspace: "orders"}, someEntries))
	values := filepath.Join(path, d.List()[0].Name)

	must(t, os.WriteFile(values+".report", []byte(`{"orig`), 0o600))
	if c := setaside.Open(path).List()[0]; c.Verdict() != client.SetAsideInDoubt || !c.IsProblem() {
		t.Errorf("a damaged report hides its verdict: %+v", c)
	}

	must(t, os.Remove(values))
	must(t, d.Refresh())
	if len(d.List()) > 0 || d.HasFiles() {
		t.Errorf("the copy outlasts its values: %+v", d.List())
	}
}

// A crash during a save leaves such files, and so does an operator who deletes only the values. They have keys too.
func TestDeleteLeavesNoPartOfACopy(t *testing.T) {
	path := t.TempDir()
	const orders, users = "orders.0.20261201T101500Z.jsonl", "users.0.20261201T101500Z.jsonl"
	kept := []string{orders + ".bak", users + ".deletions"}
	for _, name := range append(kept, orders+".deletions", orders+".report", orders+".part-ABCDEFGH23", orders+".deletions.part-ABCDEFGH23") {
		must(t, os.WriteFile(filepath.Join(path, name), nil, 0o600))
	}

	must(t, setaside.Open(path).Delete("orders"))
	if left, err := fs.Glob(os.DirFS(path), "*"); err != nil || !slices.Equal(left, kept) {
		t.Errorf("the files are %v, %v; want %v", left, err, kept)
	}
}
