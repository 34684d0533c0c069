package luascript

import (
	"errors"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

const whitespace = " \t\n\v\f\r"

// parseNumber reads a number as C's strtod does.
func parseNumber(s string) (float64, bool) {
	s = strings.Trim(s, whitespace)
	if strings.Contains(s, "_") {
		return 0, false
	}
	if strings.ContainsAny(s, "xX") && !strings.ContainsAny(s, "pP") {
		s += "p0"
	}

	n, err := strconv.ParseFloat(s, 64)
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

// formatNumber is C's "%.14g".
func formatNumber(n float64) string {
	switch {
	case math.IsNaN(n):
		return "nan"
	case math.IsInf(n, 1):
		return "inf"
	case math.IsInf(n, -1):
		return "-inf"
	}
	return strconv.FormatFloat(n, 'g', 14, 64)
}

// toInteger truncates as amd64 does, where Go leaves the result of an overflow open.
func toInteger(n float64) int64 {
	if n >= -(1<<63) && n < 1<<63 {
		return int64(n)
	}
	return math.MinInt64
}

// toUnsigned wraps negative numbers around.
func toUnsigned(n float64) uint64 {
	if n >= 1<<63 && n < 1<<64 {
		return uint64(n)
	}
	return uint64(toInteger(n))
}

func toString(v lua.LValue) string {
	if n, ok := v.(lua.LNumber); ok {
		return formatNumber(float64(n))
	}
	return v.String()
}

func (r *run) toNumber(v lua.LValue) (float64, bool) {
	switch v := v.(type) {
	case lua.LNumber:
		return float64(v), true
	case lua.LString:
		r.scan(len(v))
		return parseNumber(string(v))
	}
	return 0, false
}

func (r *run) numberArg(i int) float64 {
	n, ok := r.toNumber(r.Get(i))
	if !ok {
		r.TypeError(i, lua.LTNumber)
	}
	return n
}

// intArg is clamped, so that sums of arguments cannot overflow.
func (r *run) intArg(i int) int {
	n := r.numberArg(i)
	if math.IsNaN(n) {
		return 0
	}
	return int(max(-1<<30, min(1<<30, n)))
}

func (r *run) optionalIntArg(i, otherwise int) int {
	if r.Get(i) == lua.LNil {
		return otherwise
	}
	return r.intArg(i)
}

func (r *run) stringArg(i int) string {
	if !lua.LVCanConvToString(r.Get(i)) {
		r.TypeError(i, lua.LTString)
	}
	return toString(r.Get(i))
}

func (r *run) pushNumber(n float64) int {
	r.Push(lua.LNumber(n))
	return 1
}

func (r *run) pushString(s string) int {
	r.Push(r.newString(s))
	return 1
}

// stringArithmetic has the metamethods of strings. Without them, the interpreter would read "010" as 8.
var stringArithmetic = map[string]func(a, b float64) float64{
	"__add": func(a, b float64) float64 { return a + b },
	"__sub": func(a, b float64) float64 { return a - b },
	"__mul": func(a, b float64) float64 { return a * b },
	"__div": func(a, b float64) float64 { return a / b },
	"__mod": func(a, b float64) float64 { return a - math.Floor(a/b)*b },
	"__pow": math.Pow,
	"__unm": func(a, _ float64) float64 { return -a },
}

func arithmetic(event string, operator func(a, b float64) float64) function {
	return func(r *run) int {
		left, right := r.Get(1), r.Get(r.GetTop())
		a, isLeftNumber := r.toNumber(left)
		b, isRightNumber := r.toNumber(right)
		if isLeftNumber && isRightNumber {
			return r.pushNumber(operator(a, b))
		}

		r.Push(r.callMetamethod(event, "perform arithmetic on", left, right))
		return 1
	}
}

func baseToNumber(r *run) int {
	base := r.optionalIntArg(2, 10)
	if base < 2 || base > 36 {
		r.ArgError(2, "base out of range")
	}

	n, ok := r.toNumber(r.CheckAny(1))
	if base != 10 {
		n, ok = parseInBase(r.stringArg(1), base)
	}

	if !ok {
		r.Push(lua.LNil)
		return 1
	}
	return r.pushNumber(n)
}

// parseInBase reads a number as C's strtoul does.
func parseInBase(s string, base int) (float64, bool) {
	s = strings.ToLower(strings.Trim(s, whitespace))
	s, isNegative := strings.CutPrefix(s, "-")
	if !isNegative {
		s = strings.TrimPrefix(s, "+")
	}
	if base == 16 {
		s = strings.TrimPrefix(s, "0x")
	}

	n, err := strconv.ParseUint(s, base, 64)
	if isNegative && err == nil {
		n = -n
	}
	return float64(n), err == nil || errors.Is(err, strconv.ErrRange)
}
