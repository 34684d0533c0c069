package resp

import (
	"math"
	"strings"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

var expiryCommands = []command{
	{name: "expire", arity: -3, first: 1, last: 1, step: 1, run: func(x *exec) { expire(x, 1000, x.Now()) }},
	{name: "pexpire", arity: -3, first: 1, last: 1, step: 1, run: func(x *exec) { expire(x, 1, x.Now()) }},
	{name: "expireat", arity: -3, first: 1, last: 1, step: 1, run: func(x *exec) { expire(x, 1000, 0) }},
	{name: "pexpireat", arity: -3, first: 1, last: 1, step: 1, run: func(x *exec) { expire(x, 1, 0) }},
	{name: "ttl", arity: 2, first: 1, last: 1, step: 1, reads: true, run: func(x *exec) { expiry(x, 1000, x.Now()) }},
	{name: "pttl", arity: 2, first: 1, last: 1, step: 1, reads: true, run: func(x *exec) { expiry(x, 1, x.Now()) }},
	{name: "expiretime", arity: 2, first: 1, last: 1, step: 1, reads: true, run: func(x *exec) { expiry(x, 1000, 0) }},
	{name: "pexpiretime", arity: 2, first: 1, last: 1, step: 1, reads: true, run: func(x *exec) { expiry(x, 1, 0) }},
	{name: "persist", arity: 2, first: 1, last: 1, step: 1, run: persist},
	{name: "getex", arity: -2, first: 1, last: 1, step: 1, run: getEx},
}

// expires is what an option says of the time at which a value expires.
type expires struct {
	at    int64 // 0 for never
	keeps bool  // as it was
	given bool
}

// of returns when the value expires that comes after an old one.
func (e expires) of(old *store.Entry) int64 {
	if e.keeps && old != nil {
		return old.At
	}
	return e.at
}

// expiryOption reads an option such as EX 10, and returns how many arguments it has. keep is the one that
// leaves the time as it was, or takes it away.
func (x *exec) expiryOption(e *expires, args []string, keep string) (n int, ok bool) {
	name := strings.ToLower(args[0])
	if name == keep && !e.given {
		*e = expires{keeps: keep == "keepttl", given: true}
		return 1, true
	}
	units := map[string]struct{ unit, base int64 }{"ex": {1000, x.Now()}, "px": {1, x.Now()}, "exat": {1000, 0}, "pxat": {1, 0}}
	u, known := units[name]
	if !known || len(args) < 2 || e.given {
		x.syntax()
		return 0, false
	}
	at, ok := x.expiresIn(args[1], u.unit, u.base)
	if n, _ := integer(args[1]); ok && n <= 0 {
		x.invalidExpires()
		return 0, false
	}
	*e = expires{at: at, given: true}
	return 2, ok
}

// expiresIn returns the time that is a number of units after a base. It says what is wrong with the number.
func (x *exec) expiresIn(number string, unit, base int64) (at int64, ok bool) {
	n, ok := integer(number)
	if !ok {
		x.notInteger()
		return 0, false
	}
	if n > math.MaxInt64/unit || n < math.MinInt64/unit || n*unit > math.MaxInt64-base {
		x.invalidExpires()
		return 0, false
	}
	return base + n*unit, true
}

// changeConditions are the options of EXPIRE.
type changeConditions struct{ ifNever, ifSome, ifLater, ifEarlier bool }

func (x *exec) changeConditions(args []string) (c changeConditions, ok bool) {
	for _, a := range args {
		switch strings.ToLower(a) {
		case "nx":
			c.ifNever = true
		case "xx":
			c.ifSome = true
		case "gt":
			c.ifLater = true
		case "lt":
			c.ifEarlier = true
		default:
			x.fail("ERR Unsupported option %s", a)
			return c, false
		}
	}
	switch {
	case c.ifNever && (c.ifSome || c.ifLater || c.ifEarlier):
		x.fail("ERR NX and XX, GT or LT options at the same time are not compatible")
		return c, false
	case c.ifLater && c.ifEarlier:
		x.fail("ERR GT and LT options at the same time are not compatible")
		return c, false
	}
	return c, true
}

func (c changeConditions) allow(was, at int64) bool {
	switch {
	case c.ifNever && was != 0, c.ifSome && was == 0:
		return false
	case c.ifLater:
		return was != 0 && at > was
	case c.ifEarlier:
		return was == 0 || at < was
	}
	return true
}

func expire(x *exec, unit, base int64) {
	at, ok := x.expiresIn(x.args[1], unit, base)
	if !ok {
		return
	}
	c, ok := x.changeConditions(x.args[2:])
	if !ok {
		return
	}
	e := x.Get(x.args[0])
	if e == nil || !c.allow(e.At, at) {
		x.int(0)
		return
	}
	x.expireAt(e, at)
	x.int(1)
}

func (x *exec) expireAt(e *store.Entry, at int64) {
	if at <= x.Now() {
		x.Delete(e.Key)
	} else {
		x.Put(e.Key, e.Value, at)
	}
}

// expiry answers with the time until, or at which a value expires.
func expiry(x *exec, unit, base int64) {
	switch e := x.Get(x.args[0]); {
	case e == nil:
		x.int(-2)
	case e.At == 0:
		x.int(-1)
	default:
		x.int((e.At - base + unit/2) / unit)
	}
}

func persist(x *exec) {
	e := x.Get(x.args[0])
	changes := e != nil && e.At != 0
	if changes {
		x.Put(e.Key, e.Value, 0)
	}
	x.bool(changes)
}

func getEx(x *exec) {
	var o expires
	if args := x.args[1:]; len(args) > 0 {
		n, ok := x.expiryOption(&o, args, "persist")
		if !ok {
			return
		}
		if n != len(args) {
			x.syntax()
			return
		}
	}
	e := x.Get(x.args[0])
	if e != nil && o.given && o.at != e.At {
		if o.at == 0 {
			x.Put(e.Key, e.Value, 0)
		} else {
			x.expireAt(e, o.at)
		}
	}
	x.value(e)
}
