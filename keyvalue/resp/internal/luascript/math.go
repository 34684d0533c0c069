package luascript

import (
	"math"
	"math/rand/v2"

	lua "github.com/yuin/gopher-lua"
)

// openMath adapts the interpreter's library, whose functions all take constant time.
func openMath(r *run) *lua.LTable {
	r.Push(r.NewFunction(lua.OpenMath))
	r.Call(0, 1)
	library := r.CheckTable(r.GetTop())
	r.Pop(1)

	r.random = rand.New(rand.NewPCG(rand.Uint64(), 0))
	library.RawSetString("huge", lua.LNumber(math.Inf(1)))
	library.ForEach(func(_, v lua.LValue) {
		if f, ok := v.(*lua.LFunction); ok {
			original := f.GFunction
			f.GFunction = func(l *lua.LState) int {
				for i := 1; i <= r.GetTop(); i++ {
					r.Replace(i, lua.LNumber(r.numberArg(i)))
				}
				return original(l)
			}
		}
	})

	library.RawSetString("random", r.function(mathRandom))
	library.RawSetString("randomseed", r.function(mathSeed))
	return library
}

func mathSeed(r *run) int {
	r.random = rand.New(rand.NewPCG(toUnsigned(r.numberArg(1)), 0))
	return 0
}

// mathRandom uses a generator of the run, so that a seed affects no other script.
func mathRandom(r *run) int {
	if r.GetTop() == 0 {
		return r.pushNumber(r.random.Float64())
	}

	low, high := 1.0, math.Trunc(r.numberArg(r.GetTop()))
	if r.GetTop() > 1 {
		low = math.Trunc(r.numberArg(1))
	}
	if low > high {
		r.ArgError(r.GetTop(), "interval is empty")
	}
	return r.pushNumber(low + math.Floor(r.random.Float64()*(high-low+1)))
}
