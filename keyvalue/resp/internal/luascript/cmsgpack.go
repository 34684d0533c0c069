package luascript

import (
	"encoding/binary"
	"math"

	lua "github.com/yuin/gopher-lua"
)

var msgpackFunctions = map[string]function{
	"pack":         msgpackPack,
	"unpack":       msgpackUnpackAll,
	"unpack_one":   func(r *run) int { return r.unpackSome(1, r.optionalIntArg(2, 0)) },
	"unpack_limit": func(r *run) int { return r.unpackSome(r.intArg(2), r.optionalIntArg(3, 0)) },
}

// maxPackedDepth is the depth at which cmsgpack writes nil for a table, so that cycles end.
const maxPackedDepth = 16

// The first bytes of MessagePack's formats. Those of a kind follow each other, with twice the size each.
const (
	packedFixMap    = 0x80
	packedFixArray  = 0x90
	packedFixString = 0xa0
	packedNil       = 0xc0
	packedFalse     = 0xc2
	packedTrue      = 0xc3
	packedFloat32   = 0xca
	packedFloat64   = 0xcb
	packedUint8     = 0xcc
	packedInt8      = 0xd0
	packedString8   = 0xd9
	packedArray16   = 0xdc
	packedMap16     = 0xde
	packedNegative  = 0xe0
)

func msgpackPack(r *run) int {
	if r.GetTop() == 0 {
		r.ArgError(0, "MessagePack pack needs input.")
	}

	out := buffer{run: r}
	for i := 1; i <= r.GetTop(); i++ {
		r.writePacked(&out, r.Get(i), 0)
	}
	return out.push()
}

// writeHeader writes a first byte, and the low bytes of a number.
func writeHeader(out *buffer, first byte, n uint64, size int) {
	var bytes [9]byte
	binary.BigEndian.PutUint64(bytes[1:], n)
	bytes[8-size] = first
	out.write(string(bytes[8-size:]))
}

// writeUnsigned uses the shortest of the formats that begin with first, whose number has size bytes.
func writeUnsigned(out *buffer, first byte, size int, n uint64) {
	for size < 8 && n>>(8*size) != 0 {
		first++
		size *= 2
	}
	writeHeader(out, first, n, size)
}

func (r *run) writePacked(out *buffer, value lua.LValue, depth int) {
	switch v := value.(type) {
	case lua.LString:
		if len(v) < 32 {
			writeHeader(out, packedFixString|byte(len(v)), 0, 0)
		} else {
			writeUnsigned(out, packedString8, 1, uint64(len(v)))
		}
		out.write(string(v))
	case lua.LNumber:
		writePackedNumber(out, float64(v))
	case lua.LBool:
		if v {
			writeHeader(out, packedTrue, 0, 0)
		} else {
			writeHeader(out, packedFalse, 0, 0)
		}
	case *lua.LTable:
		r.writePackedTable(out, v, depth)
	default:
		writeHeader(out, packedNil, 0, 0)
	}
}

func writePackedNumber(out *buffer, f float64) {
	n := toInteger(f)
	switch {
	case float64(n) != f && float64(float32(f)) == f:
		writeHeader(out, packedFloat32, uint64(math.Float32bits(float32(f))), 4)
	case float64(n) != f:
		writeHeader(out, packedFloat64, math.Float64bits(f), 8)
	case n >= -32 && n < 128:
		writeHeader(out, byte(n), 0, 0)
	case n > 0:
		writeUnsigned(out, packedUint8, 1, uint64(n))
	default:
		first, size := byte(packedInt8), 1
		for n>>(8*size-1) != -1 {
			first++
			size *= 2
		}
		writeHeader(out, first, uint64(n), size)
	}
}

func (r *run) writePackedTable(out *buffer, t *lua.LTable, depth int) {
	if depth == maxPackedDepth {
		writeHeader(out, packedNil, 0, 0)
		return
	}

	count, highest, isList := r.shape(t)
	isList = isList && highest == float64(count)
	short, long := byte(packedFixMap), byte(packedMap16)
	if isList {
		short, long = packedFixArray, packedArray16
	}
	if count < 16 {
		writeHeader(out, short|byte(count), 0, 0)
	} else {
		writeUnsigned(out, long, 2, uint64(count))
	}

	r.eachEntry(t, func(key, value lua.LValue) {
		if !isList {
			r.writePacked(out, key, depth+1)
		}
		r.writePacked(out, value, depth+1)
	})
}

func msgpackUnpackAll(r *run) int {
	in := unpacker{run: r, rest: r.stringArg(1)}
	return in.pushValues(math.MaxInt)
}

// unpackSome returns the offset of the next value, or -1 at the end, and up to limit values.
func (r *run) unpackSome(limit, offset int) int {
	data := r.stringArg(1)
	if offset < 0 || limit < 0 || offset > len(data) {
		r.RaiseError("Invalid request to unpack with offset of %d and limit of %d.", offset, limit)
	}
	r.SetTop(0)

	in := unpacker{run: r, rest: data[offset:]}
	count := in.pushValues(limit)

	next := len(data) - len(in.rest)
	if in.rest == "" {
		next = -1
	}
	r.Insert(lua.LNumber(next), 1)
	return count + 1
}

// unpacker allocates for what it has read, never for a length that the input claims.
type unpacker struct {
	run  *run
	rest string
}

func (u *unpacker) pushValues(limit int) (count int) {
	for ; count < limit && u.rest != ""; count++ {
		u.run.Push(u.value(0))
	}
	return count
}

func (u *unpacker) take(size uint64) string {
	if size > uint64(len(u.rest)) {
		u.run.RaiseError("Missing bytes in input.")
	}

	taken := u.rest[:size]
	u.rest = u.rest[size:]
	return taken
}

func (u *unpacker) unsigned(size uint64) (n uint64) {
	for _, b := range []byte(u.take(size)) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (u *unpacker) value(depth int) lua.LValue {
	u.run.allocate(stringCost)

	switch first := u.unsigned(1); {
	case first < packedFixMap || first >= packedNegative:
		return lua.LNumber(int8(first))
	case first < packedFixArray:
		return u.table(first-packedFixMap, false, depth)
	case first < packedFixString:
		return u.table(first-packedFixArray, true, depth)
	case first < packedNil:
		return lua.LString(u.take(first - packedFixString))
	case first == packedNil:
		return lua.LNil
	case first == packedFalse || first == packedTrue:
		return lua.LBool(first == packedTrue)
	case first == packedFloat32:
		return lua.LNumber(math.Float32frombits(uint32(u.unsigned(4))))
	case first == packedFloat64:
		return lua.LNumber(math.Float64frombits(u.unsigned(8)))
	case first-packedUint8 < 4:
		return lua.LNumber(u.unsigned(1 << (first - packedUint8)))
	case first-packedInt8 < 4:
		size := uint64(1) << (first - packedInt8)
		return lua.LNumber(int64(u.unsigned(size)<<(64-8*size)) >> (64 - 8*size))
	case first-packedString8 < 3:
		return lua.LString(u.take(u.unsigned(1 << (first - packedString8))))
	case first-packedArray16 < 2:
		return u.table(u.unsigned(2<<(first-packedArray16)), true, depth)
	case first-packedMap16 < 2:
		return u.table(u.unsigned(2<<(first-packedMap16)), false, depth)
	}

	u.run.RaiseError("Bad data format in input.")
	return lua.LNil
}

func (u *unpacker) table(count uint64, isList bool, depth int) lua.LValue {
	if depth == maxDataDepth {
		u.run.RaiseError("Found too many nested data structures (%d)", depth+1)
	}

	t := u.run.newContainer(isList)
	for i := range count {
		var key lua.LValue = lua.LNumber(i + 1)
		if !isList {
			key = u.value(depth + 1)
		}
		u.run.rawSet(t, key, u.value(depth+1))
	}
	return t
}
