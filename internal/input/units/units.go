// Package units reads times, durations, sizes, CPU cores, percentages and switches as people write
// them in files, flags and environment variables. Callers convert them before they send or
// store them, so the API and the stored formats know none of these forms.
package units

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
)

// Error says what a value must be. It reads on from the value's name: "ttl must be …".
type Error struct{ Want string }

// Error implements error.
func (e *Error) Error() string { return "must be " + e.Want }

// maxLength is longer than any sensible value, and bounds the arithmetic.
const maxLength = 64

// ParseDuration reads what [time.ParseDuration] reads, and days of 24 hours before it: 1d, 1.5d, 2d12h.
func ParseDuration(text string) (time.Duration, error) {
	invalid := &Error{"a duration such as 30s, 5m, 12h or 7d"}
	number, rest, hasDays := strings.Cut(text, "d")
	if !hasDays {
		d, err := time.ParseDuration(text)
		if err != nil {
			return 0, invalid
		}
		return d, nil
	}

	number, isNegative := strings.CutPrefix(number, "-")
	if !isDecimal(number) || strings.ContainsAny(rest, "+-") || rest == "0" {
		return 0, invalid
	}

	hours, errDays := time.ParseDuration(number + "h")
	remainder, errRest := time.ParseDuration("0s" + rest)
	if errors.Join(errDays, errRest) != nil || hours > (math.MaxInt64-remainder)/24 {
		return 0, invalid
	}

	if isNegative {
		return -(24*hours + remainder), nil
	}
	return 24*hours + remainder, nil
}

// Unit is what a size is counted in.
type Unit string

// The units of the fields that hold sizes.
const (
	MiB Unit = "MiB"
	GiB Unit = "GiB"
)

// ParseSize reads a size as a whole number of a unit, which is also that of a bare number.
// Every suffix is a power of 1024, in any letter case: 1G, 1g, 1GB, 1Gi and 1GiB are the same.
func ParseSize(text string, unit Unit) (int64, error) {
	invalid := &Error{fmt.Sprintf("a whole number of %s, written bare or with a unit, such as 2 or 2Gi", unit)}
	if unit == MiB {
		invalid.Want = "a whole number of MiB, written bare or with a unit, such as 512, 512Mi or 1G"
	}

	number := strings.TrimRight(text, "KMGTIBkmgtib")
	suffix := text[len(number):]
	if suffix == "" {
		suffix = string(unit)
	}

	number = strings.TrimSuffix(number, " ")
	size, isNumber := decimal(number)
	factor := bytesOf(suffix)
	if !isNumber || factor == 0 {
		return 0, invalid
	}

	size.Mul(size, big.NewRat(factor, bytesOf(string(unit))))
	if !size.IsInt() || !size.Num().IsInt64() {
		return 0, invalid
	}
	return size.Num().Int64(), nil
}

// bytesOf returns the bytes that a suffix stands for, or 0.
func bytesOf(suffix string) int64 {
	suffix = strings.ToLower(suffix)
	if suffix == "b" {
		return 1
	}

	power := strings.IndexByte("kmgt", suffix[0]) + 1
	switch suffix[1:] {
	case "", "i", "b", "ib":
		if power > 0 {
			return 1 << (10 * power)
		}
	}
	return 0
}

// ParseCPU reads cores, or thousandths of a core: 0.5 and 500m are the same.
func ParseCPU(text string) (float64, error) {
	number, isMilli := strings.CutSuffix(text, "m")
	cores, isNumber := decimal(number)
	if !isNumber {
		return 0, &Error{"a number of cores, such as 2, 0.5 or 500m"}
	}

	if isMilli {
		cores.Quo(cores, big.NewRat(1000, 1))
	}
	value, _ := cores.Float64()
	return value, nil
}

// ParsePercent reads a number with a percent sign: 25% is 25.
func ParsePercent(text string) (float64, error) {
	number, hasSign := strings.CutSuffix(text, "%")
	number = strings.TrimSuffix(number, " ")
	if !hasSign || !isDecimal(number) {
		return 0, &Error{"a percentage, such as 25%"}
	}
	return strconv.ParseFloat(number, 64)
}

// ParseBool reads true, yes and on, and false, no and off, in any letter case.
func ParseBool(text string) (bool, error) {
	switch strings.ToLower(text) {
	case "true", "yes", "on":
		return true, nil
	case "false", "no", "off":
		return false, nil
	}
	return false, &Error{"true or false"}
}

// isDecimal reports whether a text is digits with at most one point.
func isDecimal(text string) bool {
	digits := strings.Replace(text, ".", "", 1)
	return digits != "" && len(digits) <= maxLength && strings.Trim(digits, "0123456789") == ""
}

func decimal(text string) (*big.Rat, bool) {
	if !isDecimal(text) {
		return nil, false
	}
	return new(big.Rat).SetString(text)
}
