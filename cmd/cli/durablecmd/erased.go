package durablecmd

import (
	"context"
	"encoding/base64"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
)

// erasedKeys is what the cluster's record of erasures has about some keys.
type erasedKeys struct {
	has map[string]bool
	// ids has the ID of each key's last erasure. It is 0 if the node has release 0.9.0.
	ids map[string]uint64
	// isComplete is false if the cluster has forgotten erasures of the period.
	isComplete bool
}

// wouldReturn reports whether writing a key could bring back what an erasure has deleted.
func (e erasedKeys) wouldReturn(w *durablekeys.Whole) bool {
	isNewer := w.AfterErasure != 0 && w.AfterErasure == e.ids[w.Key]
	return e.has[w.Key] && w.Exists() && !isNewer
}

// findErased asks which keys of a group were erased after the state with a time and an index. Both are zero for all erasures.
func findErased(ctx context.Context, c *client.Client, group string, keys []string, after time.Time, index uint64) (erasedKeys, error) {
	erased := erasedKeys{has: map[string]bool{}, ids: map[string]uint64{}, isComplete: true}
	for chunk := range slices.Chunk(keys, durablekeys.MaxRepairs) {
		q := client.ErasedKeysQuery{After: after, AfterIndex: index}
		for _, key := range chunk {
			q.KeysBase64 = append(q.KeysBase64, base64.StdEncoding.EncodeToString([]byte(key)))
		}

		found, err := c.FindErasedKeys(ctx, group, q)
		if err != nil {
			return erasedKeys{}, err
		}

		erased.isComplete = erased.isComplete && found.Complete
		for n, key := range chunk {
			if slices.Contains(found.KeysBase64, q.KeysBase64[n]) {
				erased.has[key] = true
				erased.ids[key] = found.Erasures[q.KeysBase64[n]]
			}
		}
	}
	return erased, nil
}
