package luascript

import (
	"math"
	"strconv"

	"github.com/tidwall/redcon"
	lua "github.com/yuin/gopher-lua"
)

// maxReplyDepth is how deeply the tables of a result may be nested.
const maxReplyDepth = 100

// fromReply converts the reply of a command for the script.
func (r *run) fromReply(reply redcon.RESP) lua.LValue {
	switch reply.Type {
	case redcon.Integer:
		return lua.LNumber(reply.Int())
	case redcon.Bulk:
		switch {
		case reply.Data != nil:
			return r.newString(string(reply.Data))
		case r.usesRESP3:
			return lua.LNil
		}
		return lua.LFalse
	case redcon.Array:
		list := r.newTable(max(0, reply.Count), 0)
		index := 0
		reply.ForEach(func(item redcon.RESP) bool {
			index++
			list.RawSetInt(index, r.fromReply(item))
			return true
		})
		return list
	case redcon.Error:
		return r.newReply("err", string(reply.Data))
	}
	return r.newReply("ok", string(reply.Data))
}

// appendReply appends the result of a script in RESP2.
func (r *run) appendReply(b []byte, value lua.LValue, depth int) []byte {
	r.step(1)

	switch v := value.(type) {
	case lua.LString:
		b = redcon.AppendBulkString(b, string(v))
	case lua.LNumber:
		b = redcon.AppendInt(b, toInteger(float64(v)))
	case lua.LBool:
		b = r.appendBoolean(b, bool(v))
	case *lua.LTable:
		b = r.appendTable(b, v, depth)
	default:
		b = redcon.AppendNull(b)
	}

	if len(b) > maxReply {
		r.stop("the script returned more than %d bytes", maxReply)
	}
	return b
}

func (r *run) appendBoolean(b []byte, value bool) []byte {
	switch {
	case value:
		return redcon.AppendInt(b, 1)
	case r.usesRESP3:
		return redcon.AppendInt(b, 0)
	}
	return redcon.AppendNull(b)
}

func (r *run) appendTable(b []byte, t *lua.LTable, depth int) []byte {
	if depth == maxReplyDepth {
		r.stop("the script returned more than %d levels of tables", maxReplyDepth)
	}
	if typed, ok := appendScalar(b, t); ok {
		return typed
	}

	if entries, ok := t.RawGetString("map").(*lua.LTable); ok {
		count, _, _ := r.shape(entries)
		b = redcon.AppendArray(b, 2*count)
		r.eachEntry(entries, func(key, value lua.LValue) {
			b = r.appendReply(b, key, depth+1)
			b = r.appendReply(b, value, depth+1)
		})
		return b
	}

	if members, ok := t.RawGetString("set").(*lua.LTable); ok {
		count, _, _ := r.shape(members)
		b = redcon.AppendArray(b, count)
		r.eachEntry(members, func(key, _ lua.LValue) { b = r.appendReply(b, key, depth+1) })
		return b
	}

	length := 0
	for t.RawGetInt(length+1) != lua.LNil {
		length++
	}
	b = redcon.AppendArray(b, length)
	for i := range length {
		b = r.appendReply(b, t.RawGetInt(i+1), depth+1)
	}
	return b
}

// appendScalar appends a table that stands for a single value, such as {ok = "OK"}.
func appendScalar(b []byte, t *lua.LTable) ([]byte, bool) {
	if message, ok := errorField(t); ok {
		return redcon.AppendError(b, string(message)), true
	}
	if status, ok := t.RawGetString("ok").(lua.LString); ok {
		return redcon.AppendString(b, string(status)), true
	}
	if digits, ok := t.RawGetString("big_number").(lua.LString); ok {
		return redcon.AppendBulkString(b, string(digits)), true
	}

	if n, ok := t.RawGetString("double").(lua.LNumber); ok {
		text := strconv.FormatFloat(float64(n), 'g', 17, 64)
		if math.IsInf(float64(n), 0) || math.IsNaN(float64(n)) {
			text = formatNumber(float64(n))
		}
		return redcon.AppendBulkString(b, text), true
	}

	if verbatim, ok := t.RawGetString("verbatim_string").(*lua.LTable); ok {
		return redcon.AppendBulkString(b, lua.LVAsString(verbatim.RawGetString("string"))), true
	}
	return b, false
}
