package resp

import (
	"math/bits"
	"strings"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

// bitCommands treat a value as a bitmap. Bit 0 is the highest of the first byte.
var bitCommands = []command{
	{name: "getbit", arity: 3, first: 1, last: 1, step: 1, reads: true, run: getBit},
	{name: "setbit", arity: 4, first: 1, last: 1, step: 1, run: setBit},
	{name: "bitcount", arity: -2, first: 1, last: 1, step: 1, reads: true, run: countBits},
}

// bitmap returns the value of the command's key, which is empty if there is none.
func (x *exec) bitmap() (value string, expires int64) {
	if e := x.Get(x.args[0]); e != nil {
		return e.Value, e.At
	}
	return "", 0
}

func (x *exec) bitOffset() (offset int64, ok bool) {
	offset, ok = integer(x.args[1])
	if !ok || offset < 0 || offset >= 1<<32 {
		x.fail("ERR bit offset is not an integer or out of range")
		return 0, false
	}
	return offset, true
}

func bitMask(offset int64) byte { return 0x80 >> (offset % 8) }

func isBitSet(value string, offset int64) bool {
	return offset/8 < int64(len(value)) && value[offset/8]&bitMask(offset) != 0
}

func getBit(x *exec) {
	if offset, ok := x.bitOffset(); ok {
		value, _ := x.bitmap()
		x.bool(isBitSet(value, offset))
	}
}

func setBit(x *exec) {
	offset, ok := x.bitOffset()
	switch {
	case !ok:
		return
	case x.args[2] != "0" && x.args[2] != "1":
		x.fail("ERR bit is not an integer or out of range")
		return
	case offset/8 >= store.MaxValue:
		x.fail("ERR string exceeds maximum allowed size of %d bytes", store.MaxValue)
		return
	}

	old, expires := x.bitmap()
	value := make([]byte, max(len(old), int(offset/8)+1))
	copy(value, old)
	value[offset/8] &^= bitMask(offset)
	if x.args[2] == "1" {
		value[offset/8] |= bitMask(offset)
	}

	x.Put(x.args[0], string(value), expires)
	x.bool(isBitSet(old, offset))
}

// countBits is BITCOUNT key [start end [BYTE | BIT]].
func countBits(x *exec) {
	value, _ := x.bitmap()
	first, last, ok := x.bitRange(8 * int64(len(value)))
	if !ok {
		return
	}
	if first > last {
		x.int(0)
		return
	}

	count := 0
	for i := first / 8; i <= last/8; i++ {
		count += bits.OnesCount8(value[i])
	}
	count -= bits.OnesCount8(value[first/8] >> (8 - first%8))
	count -= bits.OnesCount8(value[last/8] << (1 + last%8))
	x.int(int64(count))
}

// bitRange returns the first and last bit that BITCOUNT names in a value of size bits.
func (x *exec) bitRange(size int64) (first, last int64, ok bool) {
	args := x.args[1:]
	unit := int64(8)
	switch {
	case len(args) == 0:
		return 0, size - 1, true
	case len(args) == 3 && strings.EqualFold(args[2], "bit"):
		unit = 1
	case len(args) == 2, len(args) == 3 && strings.EqualFold(args[2], "byte"):
	default:
		x.syntax()
		return 0, 0, false
	}

	first, isFirstValid := integer(args[0])
	last, isLastValid := integer(args[1])
	if !isFirstValid || !isLastValid {
		x.notInteger()
		return 0, 0, false
	}
	if last < 0 && first < 0 && first > last {
		return 0, -1, true
	}

	length := size / unit
	if first < 0 {
		first = max(0, first+length)
	}
	if last < 0 {
		last = max(0, last+length)
	}
	return min(first, length) * unit, min(last, length-1)*unit + unit - 1, true
}
