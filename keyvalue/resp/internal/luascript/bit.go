package luascript

import (
	"fmt"
	"math"
	"math/bits"
)

// bitFunctions are those of LuaBitOp. They work on 32 bits, and return signed numbers.
var bitFunctions = map[string]function{
	"tobit":   func(r *run) int { return r.pushBits(r.bitsArg(1)) },
	"bnot":    func(r *run) int { return r.pushBits(^r.bitsArg(1)) },
	"bswap":   func(r *run) int { return r.pushBits(bits.ReverseBytes32(r.bitsArg(1))) },
	"band":    foldBits(func(a, b uint32) uint32 { return a & b }),
	"bor":     foldBits(func(a, b uint32) uint32 { return a | b }),
	"bxor":    foldBits(func(a, b uint32) uint32 { return a ^ b }),
	"lshift":  shiftBits(func(a uint32, n int) uint32 { return a << n }),
	"rshift":  shiftBits(func(a uint32, n int) uint32 { return a >> n }),
	"arshift": shiftBits(func(a uint32, n int) uint32 { return uint32(int32(a) >> n) }),
	"rol":     shiftBits(bits.RotateLeft32),
	"ror":     shiftBits(func(a uint32, n int) uint32 { return bits.RotateLeft32(a, -n) }),
	"tohex":   bitsToHex,
}

// bitsArg rounds as LuaBitOp does: the sum has the integer in the low bits of its mantissa.
func (r *run) bitsArg(i int) uint32 {
	return uint32(math.Float64bits(r.numberArg(i) + (1<<52 + 1<<51)))
}

func (r *run) pushBits(b uint32) int { return r.pushNumber(float64(int32(b))) }

func foldBits(operator func(a, b uint32) uint32) function {
	return func(r *run) int {
		result := r.bitsArg(1)
		for i := 2; i <= r.GetTop(); i++ {
			result = operator(result, r.bitsArg(i))
		}
		return r.pushBits(result)
	}
}

func shiftBits(operator func(a uint32, n int) uint32) function {
	return func(r *run) int { return r.pushBits(operator(r.bitsArg(1), int(r.bitsArg(2)&31))) }
}

func bitsToHex(r *run) int {
	format, digits := "%08x", r.optionalIntArg(2, 8)
	if digits < 0 {
		format, digits = "%08X", -digits
	}
	return r.pushString(fmt.Sprintf(format, r.bitsArg(1))[8-min(8, digits):])
}
