package keydiff

import (
	"encoding/base64"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// side has the keys of the live shard, or of one copy.
type side struct {
	keys map[string]*version
	// floors has the numbers of the floors of durable keys, by the names of their entries.
	floors map[string]replica.Number
}

// version is a whole key, or its deletion.
type version struct {
	// entryName, number and revision are those of the entry that every write of the key replaces.
	entryName        string
	number, revision replica.Number
	// content is nil for a deletion.
	content *client.SetAsideVersion
	// isTorn marks a durable key that lacks some of its entries. Its content has only the revision.
	isTorn bool
}

func versionOf(e *replica.Entry) *version {
	return &version{entryName: e.Key, number: e.Number, revision: e.Revision()}
}

func (v *version) exists() bool { return v != nil && v.content != nil }

// expirySlack is by how much the expiry times of equal values may differ. A value is written back with a time to live.
const expirySlack = time.Minute

// isSame reports whether two versions have the same content. A deletion equals no version at all.
func isSame(a, b *version) bool {
	if !a.exists() || !b.exists() {
		return a.exists() == b.exists()
	}

	x, y := a.content, b.content
	isSameValue := x.Value == y.Value && x.Base64 == y.Base64 && x.ExpiresAt.Sub(y.ExpiresAt).Abs() <= expirySlack
	return isSameValue && a.isTorn == b.isTorn && x.Alarm.Equal(y.Alarm) && slices.Equal(x.Values, y.Values) && slices.Equal(x.Index, y.Index)
}

// decodeOrdinary takes each entry for a key. A value that has expired counts as deleted.
func decodeOrdinary(list []*replica.Entry, now time.Time) side {
	s := side{keys: map[string]*version{}}
	for _, e := range list {
		v := versionOf(e)
		if e.Live(now.UnixMilli()) {
			item := Export(e)
			v.content = &client.SetAsideVersion{Revision: item.Revision, Value: item.Value, Base64: item.Base64, ExpiresAt: item.ExpiresAt}
		}
		s.keys[e.Key] = v
	}
	return s
}

// lastEncodable is the latest time that JSON can hold.
var lastEncodable = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)

// Export returns an entry as a line of an export has it.
func Export(e *replica.Entry) (item client.ExportedKey) {
	item.Revision = uint64(e.Revision())
	if e.At != 0 && !e.Deleted {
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
