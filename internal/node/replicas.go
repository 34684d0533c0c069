package node

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"iter"
	"net/url"
	"os"
	"path/filepath"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/node/conditions"
	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/sharding/store"
)

// replicaChecks returns the checks of the node's replicas. They find nothing below the level that knows their
// conditions, which would keep the node's other conditions from being recorded.
func (n *Node) replicaChecks() (checks []conditions.Check) {
	dir := n.setAsideDir()
	for _, check := range []conditions.Check{conditions.Replicas(n.store.Faults), conditions.ReplicasSetAside(string(dir), dir.hasFiles)} {
		checks = append(checks, func(ctx context.Context) []fsm.NodeCondition {
			if n.cluster.State().Level() < fsm.LevelApplications {
				return nil
			}
			return check(ctx)
		})
	}
	return checks
}

// setAsideDir holds the keys of replicas that may have had writes which the cluster lacks.
type setAsideDir string

func (n *Node) setAsideDir() setAsideDir {
	return setAsideDir(cmp.Or(n.env.SetAsideDir, filepath.Join(n.cfg.DataDir, "store.set-aside")))
}

func (d setAsideDir) hasFiles() bool {
	entries, _ := os.ReadDir(string(d)) // a disk that cannot be read is reported elsewhere
	return len(entries) > 0
}

// save writes the values of a shard to a new file, as lines for `paceline kv import`.
func (d setAsideDir) save(keyspace string, shard int, values iter.Seq[*store.Entry]) error {
	if err := durable.MkdirAll(string(d), 0o700); err != nil {
		return err
	}

	path := d.newPath(fmt.Sprintf("%s.%d.%s", url.PathEscape(keyspace), shard, time.Now().UTC().Format("20060102T150405Z")))
	file, err := durable.Create(path, 0o600)
	if err != nil {
		return err
	}
	defer file.Discard()

	out := bufio.NewWriter(file)
	lines := json.NewEncoder(out)
	for e := range values {
		if err := lines.Encode(exportedKey(e)); err != nil {
			return err
		}
	}
	if err := out.Flush(); err != nil {
		return err
	}
	return file.CommitNew(path)
}

// newPath returns the path of a file that does not exist yet. Shards of two layouts can have the same number.
func (d setAsideDir) newPath(stem string) string {
	path := filepath.Join(string(d), stem+".jsonl")
	for n := 2; ; n++ {
		if _, err := os.Lstat(path); err != nil {
			return path
		}
		path = filepath.Join(string(d), fmt.Sprintf("%s-%d.jsonl", stem, n))
	}
}

// lastEncodable is the latest time that JSON can hold.
var lastEncodable = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)

func exportedKey(e *store.Entry) (item client.ExportedKey) {
	item.Revision = uint64(e.Revision())
	if e.At != 0 {
		item.ExpiresAt = time.UnixMilli(min(e.At, lastEncodable.UnixMilli())).UTC()
	}

	if utf8.ValidString(e.Key) {
		item.Key = e.Key
	} else {
		item.BinaryKey = []byte(e.Key)
	}

	if utf8.ValidString(e.Value) {
		item.Value = e.Value
	} else {
		item.Base64 = base64.StdEncoding.EncodeToString([]byte(e.Value))
	}
	return item
}
