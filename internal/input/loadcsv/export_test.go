package loadcsv

import "time"

// ParseNumber returns a cell's value, read with a decimal point.
func ParseNumber(cell string) (float64, bool) {
	n, ok := parseNumber(cell)
	if n.open == '.' {
		n.value /= 1000
	}
	return n.value, ok
}

// ParseTime returns a cell's time, read as UTC.
func ParseTime(cell, dateOrder string) (time.Time, bool) {
	s, ok := parseStamp(cell, dateOrder)
	return s.at, ok
}
