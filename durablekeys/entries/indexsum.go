package entries

import (
	"bytes"
	"encoding/json"
	"math/big"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// maxPower is the largest exponent of a number in a sum. It is above those of a float64, and bounds the sum's digits.
const maxPower = 400

// Tally counts entries of an index, and adds up a field of their bodies. It calculates in decimal, so the sum is exact, and does
// not depend on how the entries lie in the shards. The zero Tally is empty.
type Tally struct {
	Count int
	// The sum is units / 10^scale.
	units big.Int
	scale int
	// term saves an allocation for each number.
	term big.Int
}

// AddField adds a field of an entry's body to the sum. A field that is null or missing adds nothing: typed languages
// may omit a zero, and older entries lack a new field.
func (t *Tally) AddField(body []byte, field string) error {
	var value []byte
	if bytes.HasPrefix(body, []byte("{")) {
		for name, member := range valuejson.Members(body) {
			if valuejson.Unquote(name) == field {
				value = member
			}
		}
	}

	if value != nil && !valuejson.IsNull(value) && !t.add(value) {
		return fsm.Errorf(fsm.Conflict, "", "", "an entry's body has %.40q, but not as a number that can be added, so that field has no sum", field)
	}
	return nil
}

// add adds valid JSON, and reports whether that was a number within the bounds.
func (t *Tally) add(number []byte) (isAdded bool) {
	if len(number) == 0 || (number[0] != '-' && (number[0] < '0' || number[0] > '9')) {
		return false
	}

	digits, power := splitNumber(number)
	if power < -maxPower || power > maxPower {
		return false
	}

	whole, fraction, _ := strings.Cut(digits, ".")
	if small, err := strconv.ParseInt(whole+fraction, 10, 64); err == nil {
		t.term.SetInt64(small)
	} else if _, isNumber := t.term.SetString(whole+fraction, 10); !isNumber {
		return false
	}

	scale := len(fraction) - power
	if scale > t.scale {
		shift(&t.units, scale-t.scale)
		t.scale = scale
	}
	shift(&t.term, t.scale-scale)
	t.units.Add(&t.units, &t.term)
	return true
}

// splitNumber returns a JSON number without its exponent, and that exponent.
func splitNumber(number []byte) (digits string, power int) {
	at := bytes.IndexAny(number, "eE")
	if at < 0 {
		return string(number), 0
	}

	power, _ = strconv.Atoi(string(number[at+1:])) // an overflow gives the largest number
	return string(number[:at]), power
}

// shift multiplies a number by a power of ten.
func shift(n *big.Int, places int) {
	if places > 0 {
		n.Mul(n, new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(places)), nil))
	}
}

// Sum returns the sum, without an exponent or trailing zeros in its fraction.
func (t *Tally) Sum() json.Number {
	digits, isNegative := strings.CutPrefix(t.units.String(), "-")
	digits = strings.Repeat("0", max(0, t.scale+1-len(digits))) + digits

	point := len(digits) - t.scale
	text := strings.TrimSuffix(digits[:point]+"."+strings.TrimRight(digits[point:], "0"), ".")
	if isNegative {
		text = "-" + text
	}
	return json.Number(text)
}

// Append encodes the tally for another node.
func (t *Tally) Append(b []byte) []byte {
	return append(appendNumbers(b, uint64(t.Count)), t.Sum()...)
}

// Merge adds what [Tally.Append] has encoded.
func (t *Tally) Merge(encoded []byte) error {
	in := replica.Reader{B: encoded}
	t.Count += int(in.Uint())
	if in.Bad || !t.add(in.B) {
		return errDamaged()
	}
	return nil
}

// IsSummable reports whether one sum may cover the entries that were counted.
func (t *Tally) IsSummable() bool { return t.Count <= durablekeys.MaxSummed }

// Page returns the result of a query, once the tally has all shards.
func (t *Tally) Page(q durablekeys.IndexQuery) (durablekeys.IndexPage, error) {
	switch {
	case q.Sum == "":
		return durablekeys.IndexPage{Count: t.Count}, nil
	case !t.IsSummable():
		return durablekeys.IndexPage{}, fsm.Errorf(fsm.TooLarge, "", "", "the sum covers %d entries; at most %d are allowed, so divide it with prefix, from and before",
			t.Count, durablekeys.MaxSummed)
	}
	return durablekeys.IndexPage{Count: t.Count, Sum: t.Sum()}, nil
}
