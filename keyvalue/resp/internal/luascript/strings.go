package luascript

import (
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

var stringFunctions = map[string]function{
	"byte":    stringByte,
	"char":    stringChar,
	"find":    stringFind,
	"format":  stringFormat,
	"gfind":   stringMatchAll,
	"gmatch":  stringMatchAll,
	"gsub":    stringSubstitute,
	"len":     func(r *run) int { return r.pushNumber(float64(len(r.stringArg(1)))) },
	"lower":   func(r *run) int { return r.shiftLetters('A', 'a') },
	"match":   stringMatch,
	"rep":     stringRepeat,
	"reverse": stringReverse,
	"sub":     stringSub,
	"upper":   func(r *run) int { return r.shiftLetters('a', 'A') },
}

// substring takes positions that count from 1, or from the end if they are negative.
func substring(s string, first, last int) string {
	first, last = max(1, absolute(first, s)), min(len(s), absolute(last, s))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

func absolute(position int, s string) int {
	if position < 0 {
		return max(0, len(s)+position+1)
	}
	return position
}

// pushSubstring returns a string that shares the memory of another one.
func (r *run) pushSubstring(s string) int {
	r.allocate(stringCost)
	r.Push(lua.LString(s))
	return 1
}

func stringSub(r *run) int {
	return r.pushSubstring(substring(r.stringArg(1), r.intArg(2), r.optionalIntArg(3, -1)))
}

func stringByte(r *run) int {
	first := r.optionalIntArg(2, 1)
	part := substring(r.stringArg(1), first, r.optionalIntArg(3, first))
	if len(part) >= maxStack {
		r.RaiseError("string slice too long")
	}

	r.step(len(part))
	for i := range len(part) {
		r.Push(lua.LNumber(part[i]))
	}
	return len(part)
}

func stringChar(r *run) int {
	bytes := make([]byte, r.GetTop())
	for i := range bytes {
		code := r.intArg(i + 1)
		if code < 0 || code > 255 {
			r.ArgError(i+1, "invalid value")
		}
		bytes[i] = byte(code)
	}
	return r.pushString(string(bytes))
}

// shiftLetters changes the case of ASCII letters, and leaves all other bytes alone.
func (r *run) shiftLetters(from, to byte) int {
	bytes := []byte(r.stringArg(1))
	for i, c := range bytes {
		if c-from < 26 {
			bytes[i] = c - from + to
		}
	}
	return r.pushString(string(bytes))
}

func stringReverse(r *run) int {
	bytes := []byte(r.stringArg(1))
	slices.Reverse(bytes)
	return r.pushString(string(bytes))
}

func stringRepeat(r *run) int {
	s, count := r.stringArg(1), max(0, r.intArg(2))
	if s != "" && count > maxString/len(s) {
		r.checkStringSize(maxString + 1)
	}

	r.allocate(stringCost + count*len(s))
	r.Push(lua.LString(strings.Repeat(s, count)))
	return 1
}

// searchStart returns the offset that the third argument of find and match names.
func (r *run) searchStart(s string) int {
	return min(len(s), max(0, absolute(r.optionalIntArg(3, 1), s)-1))
}

func stringFind(r *run) int {
	s, pattern := r.stringArg(1), r.stringArg(2)
	from := r.searchStart(s)

	r.scan(len(pattern))
	if r.ToBool(4) || !strings.ContainsAny(pattern, "^$*+?.([%-") {
		return r.findPlain(s, pattern, from)
	}

	m := newMatcher(r, s, pattern)
	if !m.search(from) {
		r.Push(lua.LNil)
		return 1
	}

	r.Push(lua.LNumber(m.start + 1))
	r.Push(lua.LNumber(m.end))
	if len(m.captures) == 0 {
		return 2
	}
	return 2 + m.pushCaptures()
}

// findPlain compares at each candidate itself: strings.Index cannot be interrupted, and is quadratic for crafted input.
func (r *run) findPlain(s, text string, from int) int {
	for ; from+len(text) <= len(s); from++ {
		skipped := strings.Index(s[from:], text[:min(len(text), 16)])
		if skipped < 0 {
			break
		}
		from += skipped

		r.scan(skipped + len(text))
		if strings.HasPrefix(s[from:], text) {
			r.Push(lua.LNumber(from + 1))
			r.Push(lua.LNumber(from + len(text)))
			return 2
		}
	}

	r.Push(lua.LNil)
	return 1
}

func stringMatch(r *run) int {
	m := newMatcher(r, r.stringArg(1), r.stringArg(2))
	if !m.search(r.searchStart(m.subject)) {
		r.Push(lua.LNil)
		return 1
	}
	return m.pushCaptures()
}

func stringMatchAll(r *run) int {
	r.allocate(matcherCost)
	m := &matcher{run: r, subject: r.stringArg(1), pattern: r.stringArg(2)} // ^ is no anchor here
	from := 0

	r.Push(r.function(func(*run) int {
		if !m.search(from) {
			return 0
		}
		from = max(m.end, m.start+1)
		return m.pushCaptures()
	}))
	return 1
}

func stringSubstitute(r *run) int {
	m := newMatcher(r, r.stringArg(1), r.stringArg(2))
	r.CheckTypes(3, lua.LTString, lua.LTNumber, lua.LTTable, lua.LTFunction)
	replacement, limit := r.Get(3), r.optionalIntArg(4, len(m.subject)+1)

	out := buffer{run: r}
	count, copied := 0, 0
	for from := 0; count < limit && m.search(from); from = max(m.end, m.start+1) {
		out.write(m.subject[copied:m.start])
		m.writeReplacement(&out, replacement)
		copied = m.end
		count++

		if m.isAnchored {
			break
		}
	}

	out.write(m.subject[copied:])
	return out.push() + r.pushNumber(float64(count))
}

func (m *matcher) writeReplacement(out *buffer, replacement lua.LValue) {
	r := m.run
	var value lua.LValue
	switch replacement.Type() {
	case lua.LTTable:
		value = r.GetTable(replacement, m.capture(0))
	case lua.LTFunction:
		r.Push(replacement)
		r.Call(m.pushCaptures(), 1)
		value = r.Get(-1)
		r.Pop(1)
	default:
		m.expand(out, toString(replacement))
		return
	}

	switch {
	case lua.LVIsFalse(value):
		out.write(m.subject[m.start:m.end])
	case lua.LVCanConvToString(value):
		out.write(toString(value))
	default:
		r.RaiseError("invalid replacement value (a %s)", value.Type())
	}
}

// expand writes a replacement in which %0 is the match, and %1 to %9 are its captures.
func (m *matcher) expand(out *buffer, template string) {
	for template != "" {
		literal, rest, _ := strings.Cut(template, "%")
		out.write(literal)
		if rest == "" {
			return
		}

		switch c := rest[0]; {
		case c == '0':
			out.write(m.subject[m.start:m.end])
		case isDigit(c):
			out.write(toString(m.capture(int(c - '1'))))
		default:
			out.write(rest[:1])
		}
		template = rest[1:]
	}
}
