package replica

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/logged"
)

var errFragmentChanged = errors.New("the replica has changed since the salvage was planned")

// FragmentQuery asks for the next page of a fragment.
type FragmentQuery struct {
	Extent Extent
	// Part is the shard that is being salvaged. The fragment may be of a coarser division.
	Part ID
	// UpTo is the number above which entries are undone, unless they are known to be committed.
	UpTo Number
	// Behind is the Last of the page before.
	Behind string
	// IsTail asks for all entries in (Above, UpTo] in the order of their numbers, also for those of other parts. Above must not
	// be below the extent's Known.
	IsTail bool
	Above  Number
}

// FragmentPage is the response to a [FragmentQuery].
type FragmentPage struct {
	// Items are the newest entries in the order of their keys, or those of a tail. Their source loads the values.
	Items []logged.Item
	// Last is the last key that was visited, which may be of another part.
	Last string
	More bool
}

// ReadFragment returns a page of one of the [Fragments.Extents].
func (f *Fragments) ReadFragment(q FragmentQuery) (FragmentPage, error) {
	for _, sealed := range f.sealed[q.Extent.Shard] {
		if sealed.Extent == q.Extent {
			return sealed.table.readFragment(q, f.limits), nil
		}
	}
	return FragmentPage{}, errFragmentChanged
}

// ReadFragment returns a page of the table that [Replica.Extent] has described. It fails if the table has changed, other than
// by new entries that are not committed.
func (r *Replica) ReadFragment(q FragmentQuery) (FragmentPage, error) {
	now, exists := r.Extent()
	now.High = min(now.High, q.Extent.High)
	if !exists || now != q.Extent {
		return FragmentPage{}, errFragmentChanged
	}
	return r.table.readFragment(q, r.limits), nil
}

func (t *table) readFragment(q FragmentQuery, l Limits) (page FragmentPage) {
	if q.IsTail {
		return t.readTail(q, l)
	}

	page.Items, page.More = t.clone(max(q.UpTo, t.known)).walk(q.Behind, 0, l)
	if n := len(page.Items); n > 0 {
		page.Last = page.Items[n-1].Key
	}
	page.Items = slices.DeleteFunc(page.Items, q.isOfOtherPart)
	return page
}

func (t *table) readTail(q FragmentQuery, l Limits) (page FragmentPage) {
	rest := t.after(q.Above)
	rest = rest[:len(rest)-len(t.after(max(q.Above, q.UpTo)))]
	for _, e := range l.cut(rest) {
		page.Items = append(page.Items, ItemOf(e))
	}
	page.More = len(page.Items) < len(rest)
	return page
}

func (q FragmentQuery) isOfOtherPart(i item) bool {
	return q.Part != q.Extent.Shard && fsm.ShardOfSlot(int(sharding.Slot(i.Key)), q.Part.Division) != q.Part.Shard
}

// AppendFragmentQuery encodes a query. [Reader.FragmentQuery] takes it again.
func AppendFragmentQuery(b []byte, q FragmentQuery) []byte {
	x := q.Extent
	for _, n := range []uint64{
		x.Shard.Keyspace, x.Shard.Place(), uint64(x.Serial), uint64(x.Stretch), oneIf(x.Covering),
		uint64(x.Above), uint64(x.Known), uint64(x.High), uint64(x.Forgot), x.Epoch,
		q.Part.Keyspace, q.Part.Place(), uint64(q.UpTo), oneIf(q.IsTail), uint64(q.Above),
	} {
		b = binary.AppendUvarint(b, n)
	}
	return AppendText(b, q.Behind)
}

// FragmentQuery takes a query.
func (r *Reader) FragmentQuery() FragmentQuery {
	x := Extent{
		Shard: IDAt(r.Uint(), r.Uint()), Serial: int(r.Uint()), Stretch: int(r.Uint()), Covering: r.Uint() == 1,
		Above: Number(r.Uint()), Known: Number(r.Uint()), High: Number(r.Uint()), Forgot: Number(r.Uint()), Epoch: r.Uint(),
	}
	return FragmentQuery{
		Extent: x, Part: IDAt(r.Uint(), r.Uint()), UpTo: Number(r.Uint()), IsTail: r.Uint() == 1, Above: Number(r.Uint()),
		Behind: string(r.Bytes()),
	}
}

// AppendFragmentPage encodes a page whose values are all in memory. [Reader.FragmentPage] takes it again.
func AppendFragmentPage(b []byte, p FragmentPage) []byte {
	entries, _ := entriesOf(p.Items, nil)
	b = binary.AppendUvarint(b, oneIf(p.More))
	b = AppendText(b, p.Last)
	return AppendEntries(b, entries)
}

// FragmentPage takes a page.
func (r *Reader) FragmentPage() FragmentPage {
	p := FragmentPage{More: r.Uint() == 1, Last: string(r.Bytes())}
	for _, e := range r.Entries() {
		p.Items = append(p.Items, ItemOf(e))
	}
	return p
}

func oneIf(is bool) uint64 {
	if is {
		return 1
	}
	return 0
}
