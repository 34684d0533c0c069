package luascript

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"sync"

	lua "github.com/yuin/gopher-lua"
)

const (
	// maxDataDepth is how deeply JSON and MessagePack may be nested.
	maxDataDepth = 1000
	// A list is too sparse for JSON if it is longer than safeSparseLength, and more than half of it is nil.
	safeSparseLength = 10
)

func openJSON(r *run) *lua.LTable {
	r.jsonNull = r.NewUserData()

	library := r.newLibrary(map[string]function{"encode": jsonEncode, "decode": jsonDecode})
	library.RawSetString("null", r.jsonNull)
	return library
}

var jsonEscapes = sync.OnceValue(func() *escapes {
	table := &escapes{'"': `\"`, '\\': `\\`, '/': `\/`, '\b': `\b`, '\f': `\f`, '\n': `\n`, '\r': `\r`, '\t': `\t`, 0x7f: `\u007f`}
	for c := range ' ' {
		if table[c] == "" {
			table[c] = fmt.Sprintf(`\u%04x`, c)
		}
	}
	return table
})

func jsonEncode(r *run) int {
	if r.GetTop() != 1 {
		r.ArgError(1, "expected 1 argument")
	}

	out := buffer{run: r}
	r.writeJSON(&out, r.Get(1), 1)
	return out.push()
}

func (r *run) writeJSON(out *buffer, value lua.LValue, depth int) {
	switch v := value.(type) {
	case lua.LString:
		writeQuoted(out, string(v), jsonEscapes())
	case lua.LNumber:
		if math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) {
			r.RaiseError("Cannot serialise number: must not be NaN or Inf")
		}
		out.write(toString(v))
	case lua.LBool:
		out.write(v.String())
	case *lua.LNilType, *lua.LUserData:
		out.write("null")
	case *lua.LTable:
		if depth > maxDataDepth {
			r.RaiseError("Cannot serialise, excessive nesting (%d)", depth)
		}
		r.writeJSONTable(out, v, depth)
	default:
		r.RaiseError("Cannot serialise %s: type not supported", v.Type())
	}
}

// shape returns the number of a table's keys and the highest one. isList is false if some key is no positive integer.
func (r *run) shape(t *lua.LTable) (count int, highest float64, isList bool) {
	isList = true
	r.eachEntry(t, func(key, _ lua.LValue) {
		number, _ := key.(lua.LNumber)
		index := float64(number)

		count++
		highest = max(highest, index)
		isList = isList && index >= 1 && index == math.Floor(index)
	})
	return count, highest, isList
}

func (r *run) writeJSONTable(out *buffer, t *lua.LTable, depth int) {
	count, length, isList := r.shape(t)
	if !isList || count == 0 {
		r.writeJSONObject(out, t, depth)
		return
	}
	if length > safeSparseLength && length > float64(2*count) {
		r.RaiseError("Cannot serialise table: excessively sparse array")
	}

	separator := "["
	for i := range int(length) {
		out.write(separator)
		r.writeJSON(out, t.RawGet(lua.LNumber(i+1)), depth+1)
		separator = ","
	}
	out.write("]")
}

func (r *run) writeJSONObject(out *buffer, t *lua.LTable, depth int) {
	out.write("{")

	separator := ""
	r.eachEntry(t, func(key, value lua.LValue) {
		if !lua.LVCanConvToString(key) {
			r.RaiseError("Cannot serialise %s: table key must be a number or string", key.Type())
		}

		out.write(separator)
		writeQuoted(out, toString(key), jsonEscapes())
		out.write(":")
		r.writeJSON(out, value, depth+1)
		separator = ","
	})

	out.write("}")
}

func jsonDecode(r *run) int {
	text := r.stringArg(1)
	r.allocate(len(text))
	in := jsontext.NewDecoder(bytes.NewBufferString(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

	r.Push(r.readJSON(in))
	if _, err := in.ReadToken(); !errors.Is(err, io.EOF) {
		r.RaiseError("invalid JSON: text follows the value")
	}
	return 1
}

func (r *run) checkJSON(err error) {
	if err != nil {
		r.RaiseError("invalid JSON: %s", strings.TrimPrefix(err.Error(), "jsontext: "))
	}
}

func (r *run) readJSON(in *jsontext.Decoder) lua.LValue {
	r.step(1)
	kind := in.PeekKind()
	if kind == '[' || kind == '{' {
		return r.readJSONTable(in, kind == '[')
	}

	raw, err := in.ReadValue()
	r.checkJSON(err)

	switch kind {
	case '"':
		return r.newString(r.unescapeJSON(raw[1 : len(raw)-1]))
	case '0':
		n, _ := parseNumber(string(raw))
		return lua.LNumber(n)
	case 'n':
		return r.jsonNull
	}
	return lua.LBool(kind == 't')
}

func (r *run) readJSONTable(in *jsontext.Decoder, isList bool) lua.LValue {
	_, err := in.ReadToken()
	r.checkJSON(err)
	if in.StackDepth() > maxDataDepth {
		r.RaiseError("Found too many nested data structures (%d)", in.StackDepth())
	}

	t := r.newContainer(isList)
	for i := 1; in.PeekKind() != ']' && in.PeekKind() != '}'; i++ {
		var key lua.LValue = lua.LNumber(i)
		if !isList {
			key = r.readJSON(in)
		}
		r.rawSet(t, key, r.readJSON(in))
	}

	_, err = in.ReadToken()
	r.checkJSON(err)
	return t
}

// newContainer returns a small table. The interpreter would give an empty one capacity for 32 entries at once.
func (r *run) newContainer(isList bool) *lua.LTable {
	if isList {
		return r.newTable(1, 0)
	}
	return r.newTable(0, 1)
}

// unescapeJSON takes the inside of a valid string. Bytes that are not UTF-8 stay as they are,
// so only the runs of escape sequences go through the library, which would replace them.
func (r *run) unescapeJSON(raw []byte) string {
	var text []byte
	for {
		start := bytes.IndexByte(raw, '\\')
		if start < 0 {
			return string(append(text, raw...))
		}

		end := start
		for end < len(raw) && raw[end] == '\\' {
			if raw[end+1] == 'u' {
				end += len("0000")
			}
			end += len(`\u`)
		}

		var err error
		r.step(1)
		text, err = jsontext.AppendUnquote(append(text, raw[:start]...), []byte(`"`+string(raw[start:end])+`"`))
		r.checkJSON(err)
		raw = raw[end:]
	}
}
