package job

import (
	"bytes"
	"encoding/json"
	"math"
	"math/big"
	"strconv"
)

// sum adds numbers exactly, as the decimals that people have written. So it does not depend on the order in which the parts
// of a job come, and 0.1 + 0.2 is 0.3.
type sum struct {
	Digits   big.Int `json:"digits"`
	Exponent int     `json:"exponent,omitempty"` // of ten; it only falls
}

func (s *sum) add(v float64) {
	digits, exponent := decimal(v)
	for exponent > s.Exponent && -1<<59 < digits && digits < 1<<59 {
		digits, exponent = 10*digits, exponent-1
	}
	one := sum{Exponent: exponent}
	one.Digits.SetInt64(digits)
	s.merge(&one)
}

// decimal returns the shortest decimal number that stands for v: digits × 10^exponent.
func decimal(v float64) (digits int64, exponent int) {
	if v == math.Trunc(v) && math.Abs(v) < 1<<53 {
		return int64(v), 0
	}
	var buf [32]byte
	text, power, _ := bytes.Cut(strconv.AppendFloat(buf[:0], v, 'e', -1, 64), []byte("e"))
	exponent, _ = strconv.Atoi(string(power))
	for i, c := range text {
		if '0' <= c && c <= '9' {
			digits = 10*digits + int64(c-'0')
		} else if c == '.' {
			exponent -= len(text) - i - 1
		}
	}
	if v < 0 {
		digits = -digits
	}
	return digits, exponent
}

func (s *sum) merge(other *sum) {
	digits := &other.Digits
	if more := other.Exponent - s.Exponent; more < 0 {
		s.Digits.Mul(&s.Digits, tenTo(-more))
		s.Exponent = other.Exponent
	} else if more > 0 {
		digits = new(big.Int).Mul(digits, tenTo(more))
	}
	s.Digits.Add(&s.Digits, digits)
}

func tenTo(n int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }

// over returns the sum divided by n, rounded once.
func (s *sum) over(n int) any {
	r := new(big.Rat).SetInt(&s.Digits)
	if s.Exponent < 0 {
		r.Quo(r, new(big.Rat).SetInt(tenTo(-s.Exponent)))
	} else {
		r.Mul(r, new(big.Rat).SetInt(tenTo(s.Exponent)))
	}
	r.Quo(r, new(big.Rat).SetInt64(int64(n)))
	if v, _ := r.Float64(); !math.IsInf(v, 0) {
		return v
	}
	return json.Number(new(big.Float).SetRat(r).Text('g', 17)) // JSON has no largest number
}
