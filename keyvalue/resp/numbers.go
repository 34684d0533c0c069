package resp

import (
	"math"
	"math/big"
	"strconv"
	"strings"
)

var numberCommands = []command{
	{name: "incr", arity: 2, first: 1, last: 1, step: 1, run: func(x *exec) { x.add(1) }},
	{name: "decr", arity: 2, first: 1, last: 1, step: 1, run: func(x *exec) { x.add(-1) }},
	{name: "incrby", arity: 3, first: 1, last: 1, step: 1, run: func(x *exec) { addGiven(x, false) }},
	{name: "decrby", arity: 3, first: 1, last: 1, step: 1, run: func(x *exec) { addGiven(x, true) }},
	{name: "incrbyfloat", arity: 3, first: 1, last: 1, step: 1, run: addFloat},
}

// integer reads a whole number as Redis does: in no other way than it would be written.
func integer(s string) (int64, bool) {
	n, err := strconv.ParseInt(s, 10, 64)
	return n, err == nil && strconv.FormatInt(n, 10) == s
}

func addGiven(x *exec, negative bool) {
	n, ok := integer(x.args[1])
	switch {
	case !ok:
		x.notInteger()
	case negative && n == math.MinInt64:
		x.fail("ERR decrement would overflow")
	case negative:
		x.add(-n)
	default:
		x.add(n)
	}
}

func (x *exec) add(by int64) {
	n, expires := int64(0), int64(0)
	if old := x.Get(x.args[0]); old != nil {
		var ok bool
		if n, ok = integer(old.Value); !ok {
			x.notInteger()
			return
		}
		expires = old.At
	}
	if by > 0 && n > math.MaxInt64-by || by < 0 && n < math.MinInt64-by {
		x.fail("ERR increment or decrement would overflow")
		return
	}
	x.Put(x.args[0], strconv.FormatInt(n+by, 10), expires)
	x.int(n + by)
}

// floatBits is the precision of Redis' floating point numbers.
const floatBits = 64

// maxFloat is how long the text of a number may be.
const maxFloat = 400

func float(s string) (*big.Float, bool) {
	v, err := strconv.ParseFloat(s, 64)
	switch {
	case err != nil || len(s) > maxFloat || math.IsNaN(v) || strings.ContainsAny(s, "_xX"):
		return nil, false
	case v == 0 || math.IsInf(v, 0): // the exponent may be so far away that big.ParseFloat takes days
		return new(big.Float).SetPrec(floatBits).SetFloat64(v), true
	}
	f, _, err := big.ParseFloat(s, 10, floatBits, big.ToNearestEven)
	return f, err == nil
}

func addFloat(x *exec) {
	sum, expires := new(big.Float).SetPrec(floatBits), int64(0)
	if old := x.Get(x.args[0]); old != nil {
		var ok bool
		if sum, ok = float(old.Value); !ok {
			x.fail("ERR value is not a valid float")
			return
		}
		expires = old.At
	}
	by, ok := float(x.args[1])
	if !ok {
		x.fail("ERR value is not a valid float")
		return
	}
	if sum.IsInf() || by.IsInf() {
		x.fail("ERR increment would produce NaN or Infinity")
		return
	}
	text := sum.Add(sum, by).Text('f', 17)
	if text = strings.TrimSuffix(strings.TrimRight(text, "0"), "."); text == "-0" {
		text = "0"
	}
	if x.put(x.args[0], text, expires) {
		x.text(text)
	}
}
