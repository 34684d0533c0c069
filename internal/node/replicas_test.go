package node_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/internal/node"
	"github.com/pacelinehq/paceline/sharding/store"
)

func TestReplicaIsSetAsideAsLinesForImport(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store.set-aside")
	values := []*store.Entry{{Number: 7, Key: "a", Value: "text", At: 1000}, {Number: 8, Key: "\xff", Value: "\xfe"}}
	if err := node.SetAside(dir, "orders", 5, slices.Values(values)); err != nil {
		t.Fatal(err)
	}

	files, err := filepath.Glob(filepath.Join(dir, "orders.5.*"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the files are %v: %v", files, err)
	}
	const want = `{"key":"a","revision":7,"expiresAt":"1970-01-01T00:00:01Z","value":"text"}
{"key":"","revision":8,"base64":"/g==","keyBase64":"/w=="}
`
	if got, err := os.ReadFile(files[0]); err != nil || string(got) != want {
		t.Errorf("the file has %s%v", got, err)
	}
}
