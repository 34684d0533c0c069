package luascript

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// structFunctions convert between values and C structures, with the sizes and byte order of amd64.
var structFunctions = map[string]function{"pack": structPack, "unpack": structUnpack, "size": structSize}

// structField is an option of a format, with the byte order and alignment that apply to it.
type structField struct {
	kind         byte
	size         int
	isBigEndian  bool
	maxAlignment int
}

// eachField visits the fields of the format in the first argument.
func (r *run) eachField(visit func(f structField)) {
	format := r.stringArg(1)
	count := func(otherwise int) int {
		digits := format[:len(format)-len(strings.TrimLeft(format, "0123456789"))]
		format = format[len(digits):]
		if digits == "" {
			return otherwise
		}

		n, err := strconv.Atoi(digits)
		if err != nil || n > maxString {
			r.RaiseError("integral size overflow")
		}
		return n
	}

	f := structField{maxAlignment: 1}
	for format != "" {
		r.step(1)
		f.kind, format = format[0], format[1:]

		switch f.kind {
		case ' ':
			continue
		case '<', '>':
			f.isBigEndian = f.kind == '>'
			continue
		case '!':
			f.maxAlignment = count(8)
			if f.maxAlignment == 0 || f.maxAlignment&(f.maxAlignment-1) != 0 {
				r.RaiseError("alignment %d is not a power of 2", f.maxAlignment)
			}
			continue
		case 'i', 'I':
			f.size = count(4)
			if f.size < 1 || f.size > 8 {
				r.RaiseError("integral size %d is not between 1 and 8", f.size)
			}
		case 'c':
			f.size = count(1)
		default:
			f.size = r.fixedFieldSize(f.kind)
		}
		visit(f)
	}
}

func (r *run) fixedFieldSize(kind byte) int {
	switch kind {
	case 's':
		return 0
	case 'b', 'B', 'x':
		return 1
	case 'h', 'H':
		return 2
	case 'f':
		return 4
	case 'l', 'L', 'T', 'd':
		return 8
	}
	r.ArgError(1, "invalid format option '"+string(rune(kind))+"'")
	return 0
}

func (f structField) padding(offset int) int {
	if f.size == 0 || f.kind == 'c' {
		return 0
	}
	alignment := min(f.size, f.maxAlignment)
	return (alignment - offset&(alignment-1)) & (alignment - 1)
}

func (f structField) encodeNumber(n float64) string {
	bits := toUnsigned(n)
	switch f.kind {
	case 'f':
		bits = uint64(math.Float32bits(float32(n)))
	case 'd':
		bits = math.Float64bits(n)
	}

	bytes := binary.LittleEndian.AppendUint64(nil, bits)[:f.size]
	if f.isBigEndian {
		slices.Reverse(bytes)
	}
	return string(bytes)
}

func (f structField) decodeNumber(data string) float64 {
	var bytes [8]byte
	copy(bytes[:], data[:f.size])
	if f.isBigEndian {
		slices.Reverse(bytes[:f.size])
	}
	bits := binary.LittleEndian.Uint64(bytes[:])

	switch {
	case f.kind == 'f':
		return float64(math.Float32frombits(uint32(bits)))
	case f.kind == 'd':
		return math.Float64frombits(bits)
	case isLower(f.kind):
		unused := 64 - 8*f.size
		return float64(int64(bits<<unused) >> unused)
	}
	return float64(bits)
}

func structPack(r *run) int {
	out := buffer{run: r}
	arg := 2

	r.eachField(func(f structField) {
		out.write(strings.Repeat("\x00", f.padding(len(out.bytes))))

		switch f.kind {
		case 'x':
			out.write("\x00")
			return
		case 's':
			out.write(r.stringArg(arg))
			out.write("\x00")
		case 'c':
			s := r.stringArg(arg)
			if len(s) < f.size {
				r.ArgError(arg, "string too short")
			}
			if f.size > 0 {
				s = s[:f.size]
			}
			out.write(s)
		default:
			out.write(f.encodeNumber(r.numberArg(arg)))
		}
		arg++
	})
	return out.push()
}

func structUnpack(r *run) int {
	data, offset := r.stringArg(2), r.optionalIntArg(3, 1)-1
	if offset < 0 {
		r.ArgError(3, "offset must be 1 or greater")
	}
	r.SetTop(2)

	r.eachField(func(f structField) {
		offset += f.padding(offset)
		if f.kind == 'c' && f.size == 0 {
			f.size = r.popFieldSize()
		}
		if offset+f.size > len(data) {
			r.ArgError(2, "data string too short")
		}

		switch rest := data[offset:]; f.kind {
		case 'x':
		case 'c':
			r.pushSubstring(rest[:f.size])
		case 's':
			s, _, found := strings.Cut(rest, "\x00")
			if !found {
				r.RaiseError("unfinished string in data")
			}
			r.pushSubstring(s)
			f.size = len(s) + 1
		default:
			r.pushNumber(f.decodeNumber(rest))
		}
		offset += f.size
	})

	r.pushNumber(float64(offset + 1))
	return r.GetTop() - 2
}

// popFieldSize takes back the last result, which is the size of a "c0" field.
func (r *run) popFieldSize() int {
	if r.GetTop() == 2 || r.Get(-1).Type() != lua.LTNumber || r.intArg(r.GetTop()) < 0 {
		r.RaiseError("format 'c0' needs a previous size")
	}

	size := r.intArg(r.GetTop())
	r.Pop(1)
	return size
}

func structSize(r *run) int {
	size := 0
	r.eachField(func(f structField) {
		if f.size == 0 {
			r.ArgError(1, "options 'c0' - 's' have undefined sizes")
		}
		size += f.padding(size) + f.size
	})
	return r.pushNumber(float64(size))
}
