package setasidecmd

import (
	"context"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/durablecmd"
	"github.com/pacelinehq/paceline/durablekeys"
)

// writeDurable replaces each key whole. One that the copy has deleted gets neither values nor an alarm.
func writeDurable(ctx context.Context, importer *durablecmd.Importer, keys []client.SetAsideKey) error {
	for _, key := range keys {
		liveRevision := uint64(0)
		if key.Live != nil {
			liveRevision = key.Live.Revision
		}

		if err := importer.Add(ctx, savedWhole(&key), &liveRevision); err != nil {
			return err
		}
	}
	return importer.Flush(ctx)
}

func savedWhole(key *client.SetAsideKey) *durablekeys.Whole {
	whole := &durablekeys.Whole{Key: exactKey(key)}
	if key.Saved == nil {
		return whole
	}

	whole.Alarm = key.Saved.Alarm
	for _, v := range key.Saved.Values {
		whole.Values = append(whole.Values, durablekeys.Value{Name: v.Name, JSON: []byte(v.JSON)})
	}
	for _, e := range key.Saved.Index {
		whole.Index = append(whole.Index, durablekeys.IndexEntry{Index: e.Index, At: []byte(e.At), Body: []byte(e.JSON)})
	}
	return whole
}
