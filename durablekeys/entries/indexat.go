package entries

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
)

// At is the at of an index entry, or its first elements, as text that sorts like the list. It is UTF-8 without braces,
// because the first brace of a name selects its slot. Each element begins with its type, and has a definite end:
//
//	A                          false
//	B                          true
//	C EXPONENT DIGITS ~        a negative number, with the complement of each digit
//	D                          zero
//	E EXPONENT DIGITS \x01     the number 0.DIGITS × 10^(EXPONENT − 500); neither the first nor the last digit is 0
//	F TEXT \x01                a string, with escapes for the bytes up to \x02 and from { to }
//
// Numbers stay decimal, so IDs and times of 64 bits keep all their digits.
type At string

// The types of elements, in their order.
const (
	falseType = 'A' + iota
	trueType
	negativeType
	zeroType
	positiveType
	stringType
)

const (
	// lowEnd is below all types, digits and bytes of a string. highEnd is above all digits.
	lowEnd  = "\x01"
	highEnd = "~"

	// An exponent has exponentDigits digits. exponentBias lets them hold that of every float64.
	exponentDigits = 3
	exponentBias   = 500
)

// An escape is the highest or the middle byte of the three that it stands for, and a digit. So it keeps their order.
var (
	atEscaper   = strings.NewReplacer("\x00", "\x020", "\x01", "\x021", "\x02", "\x022", "{", "|0", "|", "|1", "}", "|2")
	atUnescaper = strings.NewReplacer("\x020", "\x00", "\x021", "\x01", "\x022", "\x02", "|0", "{", "|1", "|", "|2", "}")
)

// EncodeAt encodes a list in valid JSON. nil and the empty list give "". An error continues a sentence that begins with the
// name of the list, and quotes no element.
func EncodeAt(list []byte) (At, error) {
	list = bytes.TrimSpace(list)
	if len(list) == 0 {
		return "", nil
	}
	if list[0] != '[' {
		return "", errors.New(`must be a list of strings, numbers and booleans, such as ["ann", 17]`)
	}

	var spare [128]byte
	b, count := spare[:0], 0
	for element := range valuejson.Items(list) {
		count++
		var err error
		if b, err = appendElement(b, element); err != nil {
			return "", fmt.Errorf("has %w as element %d; only strings, numbers and booleans are allowed", err, count)
		}
		if len(b) > durablekeys.MaxIndexAt {
			return "", fmt.Errorf("takes more than %d bytes; shorten its strings", durablekeys.MaxIndexAt)
		}
	}
	return At(b), nil
}

// appendElement encodes valid JSON. Its error is a noun for what it has got instead of an element.
func appendElement(b, element []byte) ([]byte, error) {
	switch element[0] {
	case 'n':
		return nil, errors.New("null")
	case '[':
		return nil, errors.New("a list")
	case '{':
		return nil, errors.New("an object")
	case 'f':
		return append(b, falseType), nil
	case 't':
		return append(b, trueType), nil
	case '"':
		if durablekeys.HasUnpairedSurrogate(element) {
			return nil, errors.New("invalid Unicode (an unpaired surrogate)")
		}
		b = append(b, stringType)
		b = append(b, atEscaper.Replace(valuejson.Unquote(element))...)
		return append(b, lowEnd...), nil
	}
	return appendDecimal(b, element)
}

// appendDecimal encodes a JSON number. All spellings of a number give the same text.
func appendDecimal(b, number []byte) ([]byte, error) {
	number, isNegative := bytes.CutPrefix(number, []byte("-"))
	power := int64(0)
	if at := bytes.IndexAny(number, "eE"); at >= 0 {
		power, _ = strconv.ParseInt(string(number[at+1:]), 10, 32) // an overflow gives the largest number, which is refused below
		number = number[:at]
	}

	var spare [32]byte
	whole, fraction, _ := bytes.Cut(number, []byte("."))
	digits := bytes.TrimLeft(append(append(spare[:0], whole...), fraction...), "0")
	if len(digits) == 0 {
		return append(b, zeroType), nil
	}

	exponent := power + int64(len(digits)-len(fraction)) + exponentBias
	if exponent < 0 || exponent >= 2*exponentBias {
		return nil, errors.New("a number that is too large or too close to 0")
	}

	start := len(b)
	b = append(b, positiveType, '0'+byte(exponent/100), '0'+byte(exponent/10%10), '0'+byte(exponent%10))
	b = append(b, bytes.TrimRight(digits, "0")...)
	if !isNegative {
		return append(b, lowEnd...), nil
	}

	b[start] = negativeType
	complement(b[start+1:])
	return append(b, highEnd...), nil
}

// complement reverses the order of digits' values: 0 becomes 9, and 9 becomes 0.
func complement(digits []byte) {
	for n, digit := range digits {
		digits[n] = '9' - digit + '0'
	}
}

// decodeAt returns the JSON of an [At], and whether that was valid.
func decodeAt(at string) (list []byte, ok bool) {
	list = append(make([]byte, 0, len(at)+8), '[')
	for at != "" {
		if len(list) > 1 {
			list = append(list, ',')
		}
		if list, at, ok = decodeElement(list, at); !ok {
			return nil, false
		}
	}
	return append(list, ']'), true
}

// decodeElement appends the JSON of the first element, and returns the others.
func decodeElement(b []byte, at string) (_ []byte, rest string, ok bool) {
	kind, rest := at[0], at[1:]
	switch kind {
	case falseType:
		return append(b, "false"...), rest, true
	case trueType:
		return append(b, "true"...), rest, true
	case zeroType:
		return append(b, '0'), rest, true
	case stringType:
		text, rest, ok := strings.Cut(rest, lowEnd)
		return valuejson.AppendString(b, unescapeAt(text)), rest, ok
	case positiveType:
		digits, rest, _ := strings.Cut(rest, lowEnd)
		b, ok = decodeDecimal(b, digits)
		return b, rest, ok
	case negativeType:
		complemented, rest, _ := strings.Cut(rest, highEnd)
		digits := []byte(complemented)
		complement(digits)
		b, ok = decodeDecimal(append(b, '-'), string(digits))
		return b, rest, ok
	}
	return nil, "", false
}

func unescapeAt(text string) string {
	if !strings.ContainsAny(text, "\x02|") { // the replacer would copy it
		return text
	}
	return atUnescaper.Replace(text)
}

// maxPadding is how many zeros a decoded number may have beside its digits. Beyond that, it gets an exponent.
const maxPadding = 40

// decodeDecimal appends the JSON of a positive number, given its exponent and its digits.
func decodeDecimal(b []byte, encoded string) (_ []byte, ok bool) {
	if len(encoded) <= exponentDigits || strings.Trim(encoded, "0123456789") != "" || encoded[exponentDigits] == '0' {
		return nil, false
	}

	exponent, _ := strconv.Atoi(encoded[:exponentDigits]) // these are digits
	point, digits := exponent-exponentBias, encoded[exponentDigits:]
	switch {
	case point < -maxPadding || point > len(digits)+maxPadding:
		return fmt.Appendf(b, "%se%d", digits, point-len(digits)), true
	case point <= 0:
		b = append(b, "0."...)
		b = append(b, strings.Repeat("0", -point)...)
		return append(b, digits...), true
	case point < len(digits):
		b = append(b, digits[:point]...)
		b = append(b, '.')
		return append(b, digits[point:]...), true
	}

	b = append(b, digits...)
	return append(b, strings.Repeat("0", point-len(digits))...), true
}
