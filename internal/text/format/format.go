// Package format writes counts, durations and sizes for people.
//
// Package fsm does not use it: the texts that Apply stores must never change. go-humanize was rejected because it
// has no durations, drops the decimal of sizes from 10 on, and would become a dependency of the Go client.
package format

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Count returns "1 node" or "3 nodes". The noun's plural must end in a plain s.
func Count(n int, noun string) string { return strconv.Itoa(n) + " " + Noun(n, noun) }

// Noun returns "node" for 1, and "nodes" for any other n.
func Noun[N int | int64](n N, noun string) string {
	if n == 1 {
		return noun
	}
	return noun + "s"
}

// Thousands returns a number with commas between its thousands, such as "12,345.6".
func Thousands(v float64, decimals int) string {
	digits, isNegative := strings.CutPrefix(strconv.FormatFloat(v, 'f', decimals, 64), "-")
	for at := strings.IndexByte(digits+".", '.') - 3; at > 0; at -= 3 {
		digits = digits[:at] + "," + digits[at:]
	}

	if isNegative {
		return "-" + digits
	}
	return digits
}

// Duration is exact, and drops units of zero from the end: "1h30m" for 1h30m0s. Round d first for fewer digits.
func Duration(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// Age rounds a duration down to its largest unit, for tables: "59s", "47h", "2d".
func Age(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", int(d.Hours()))
	}
	return fmt.Sprintf("%dd", int(d.Hours()/24))
}

// Span rounds a duration to one decimal of one unit, for reports: "90s", "2.5h", "14 days".
func Span(d time.Duration) string {
	v, unit := d.Seconds(), "s"
	switch {
	case d >= 48*time.Hour:
		v, unit = d.Hours()/24, " days"
	case d >= 2*time.Hour:
		v, unit = d.Hours(), "h"
	case d >= 2*time.Minute:
		v, unit = d.Minutes(), "m"
	}
	return strings.TrimSuffix(Thousands(v, 1), ".0") + unit
}

// Bytes rounds a size to one decimal: "0.5 KiB", "1.5 GiB".
func Bytes(n int64) string {
	switch {
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	case n < 1<<30:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
}

// CountAndBytes writes the number of some things with their size, for a table: "3 (1.5 KiB)"; "" for none.
func CountAndBytes(count, bytes int) string {
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("%d (%s)", count, Bytes(int64(bytes)))
}

// ExactBytes writes a limit in the largest unit that divides it: "64 KiB", "1000 bytes".
func ExactBytes(n int64) string {
	units := []string{"bytes", "KiB", "MiB", "GiB"}
	for len(units) > 1 && n >= 1024 && n%1024 == 0 {
		n /= 1024
		units = units[1:]
	}
	return strconv.FormatInt(n, 10) + " " + units[0]
}
