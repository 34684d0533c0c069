package multi

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/sharding/keytree"
)

// cutoffStep is by how many milliseconds the cutoff of a digest moves. It is more than the nodes' cluster times differ.
const cutoffStep = 60_000

// digest stands for the values that outlast a cutoff in the near future. Copies forget the other entries at different times.
type digest struct {
	sum  uint32 // 0 for no digest
	step uint16 // the low bits of the cutoff, in steps
}

// comparison is the result of comparing a digest with that of another store.
type comparison struct {
	differs bool
	step    uint16
}

// Differing returns the members that had other values than this copy when both last had the same marks.
func (c *Copy) Differing() []uint64 {
	return slices.DeleteFunc(c.Others(), func(store uint64) bool { return !c.compared[store].differs })
}

// compare checks the digest of a message, if the sender had the same writes and the same cutoff as this copy.
func (c *Copy) compare(m *Message) {
	own := c.digest()
	if own.sum != 0 && m.digest.sum != 0 && own.step == m.digest.step && m.have.same(c.have) {
		c.compared[m.from] = comparison{differs: own != m.digest, step: own.step}
	}
}

// shouldCompare reports whether a difference from a store may have expired since it was found.
func (c *Copy) shouldCompare(store uint64) bool {
	last := c.compared[store]
	return last.differs && last.step != c.digest().step
}

// SetTime gives the copy the cluster time in milliseconds. It compares its values with other copies only if it knows that.
func (c *Copy) SetTime(now int64) {
	cutoff := (now/cutoffStep + 2) * cutoffStep
	if cutoff <= c.cutoff {
		return
	}

	c.keys.AscendDeadlines(keytree.Expiring, func(r keytree.Ref) bool {
		e := new(header(r))
		if e.At > c.cutoff && e.At <= cutoff {
			c.sum -= scramble(e)
		}
		return e.At <= cutoff
	})
	c.cutoff = cutoff
}

func (c *content) digest() digest {
	if c.cutoff == 0 {
		return digest{}
	}
	return digest{sum: cmp.Or(uint32(c.sum>>32), 1), step: uint16(c.cutoff / cutoffStep)}
}

// scramble spreads the bits that identify a write, so that sums of different writes differ. It is the finalizer of SplitMix64,
// and part of the protocol.
func scramble(e *Entry) uint64 {
	x := uint64(e.Number) + e.Origin.Store*0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
