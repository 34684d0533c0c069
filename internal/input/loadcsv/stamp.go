package loadcsv

import (
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// order is what a date such as 03/04/2026 proves about the order of day and month.
type order uint8

const (
	orderIrrelevant order = iota // the year is first, or the month has a name
	orderOpen                    // both readings are dates; stamp.at has the day first
	orderDayFirst
	orderMonthFirst
)

// stamp is the time of a row.
type stamp struct {
	at   time.Time
	line int32
	order
	local       bool // it has no zone: at is the reading of the clock, written as UTC
	unknownZone bool // it is local, with an abbreviation such as IST
	assumed     bool // its year has two digits, or it counts a spreadsheet's days
}

func isTime(cell string) bool {
	s, ok := parseStamp(cell, "")
	if !ok {
		s, ok = parseStamp(cell, "ymd")
	}
	return ok && !(s.assumed && isNumber(cell)) // only a header can tell 46143 from a load
}

func isClock(cell string) bool {
	_, _, ok := parseClock(strings.ToLower(cell))
	return ok
}

// parseStamp reads a date with or without a time of day and a zone, or a number that is a time.
func parseStamp(cell, dateOrder string) (stamp, bool) {
	if strings.IndexByte(cell, 'T') == len(time.DateOnly) { // a failed attempt is costly
		if at, err := time.Parse(time.RFC3339, cell); err == nil && isInRange(at) {
			return stamp{at: at}, true
		}
	}

	colon := strings.IndexByte(cell, ':')
	if colon < 0 {
		if s, ok := parseEpoch(cell); ok {
			return s, true
		}
	}
	if len(cell) > 100 {
		return stamp{}, false
	}

	date, clock := strings.ToLower(cell), "0:00"
	if colon >= 0 {
		hour := len(strings.TrimRight(cell[:colon], "0123456789"))
		date, clock = strings.TrimSuffix(strings.ToLower(cell[:hour]), "t"), strings.ToLower(cell[hour:])
	}

	s, isDate := parseDate(date, dateOrder)
	elapsed, zone, isClock := parseClock(clock)
	if !isDate || !isClock {
		return s, false
	}
	s.at = s.at.Add(elapsed)

	offset, known := parseOffset(zone)
	if known {
		s.at = time.Date(s.at.Year(), s.at.Month(), s.at.Day(), 0, 0, 0, 0, time.FixedZone("", offset)).Add(elapsed)
		return s, true
	}

	s.local, s.unknownZone = true, zone != ""
	return s, len(zone) <= 5 && !strings.ContainsFunc(zone, func(c rune) bool { return c < 'a' || c > 'z' })
}

// parseEpoch reads seconds since 1970 or their thousandths, from 1989 to 2099, or a spreadsheet's count of days.
func parseEpoch(cell string) (stamp, bool) {
	n, ok := parseNumber(cell)
	exponent := strings.IndexAny(cell, "eE")
	isRounded := exponent >= 0 && exponent < len("1.777644000")
	if !ok || n.formatted || n.open != 0 || isRounded {
		return stamp{}, false
	}

	if n.value >= 32_874 && n.value < 73_051 {
		seconds := time.Duration(math.Round(n.value*86400)) * time.Second
		return stamp{at: time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC).Add(seconds), local: true, assumed: true}, true
	}

	for perSecond := 1.0; perSecond <= 1e9; perSecond *= 1000 {
		if seconds := n.value / perSecond; seconds >= 6e8 && seconds < 4.1e9 {
			return stamp{at: time.UnixMilli(int64(math.Round(seconds * 1000))).UTC()}, true
		}
	}
	return stamp{}, false
}

// The zero time, which stands for none, is in firstYear. RFC 3339 cannot write a time after lastYear.
const firstYear, lastYear = 1, 9999

func isInRange(at time.Time) bool { return at.UTC().Year() > firstYear && at.UTC().Year() <= lastYear }

// parseDate reads a year, a month and a day. Other words, such as a weekday, are passed over.
func parseDate(text, dateOrder string) (stamp, bool) {
	var store [3]string
	parts, month := store[:0], 0
	for word := range strings.FieldsFuncSeq(text, func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) }) {
		switch {
		case allDigits(word) && len(word) <= 4 && len(parts) < 3:
			parts = append(parts, word)
		case startsWithDigit(word):
			return stamp{}, false
		case monthOf(word) > 0:
			month = monthOf(word) // the last one, as the French "mar." is also a weekday
		case !isDateWord(word):
			return stamp{}, false
		}
	}

	var s stamp
	var year, day string
	switch {
	case month > 0 && len(parts) == 2 && (len(parts[0]) == 4 || (dateOrder == "ymd" && len(parts[1]) < 4)):
		year, day = parts[0], parts[1]
	case month > 0 && len(parts) == 2:
		day, year = parts[0], parts[1]
	case month > 0 || len(parts) != 3:
		return s, false
	case len(parts[0]) == 4 || dateOrder == "ymd":
		year, month, day = parts[0], atoi(parts[1]), parts[2]
	default:
		s.order = orderOf(atoi(parts[0]), atoi(parts[1]), strings.Contains(text, parts[0]+"."), dateOrder)
		day, month, year = parts[0], atoi(parts[1]), parts[2]
		if s.order == orderMonthFirst {
			month, day = atoi(parts[0]), parts[1]
		}
	}

	y := atoi(year)
	if len(year) == 2 {
		s.assumed = true
		y = 1969 + (y+31)%100 // as POSIX has it
	}

	s.at = time.Date(y, time.Month(month), atoi(day), 0, 0, 0, 0, time.UTC)
	hasYear := (len(year) == 2 || len(year) == 4) && y > firstYear && y < lastYear // the zone is not known yet
	return s, hasYear && int(s.at.Month()) == month && s.at.Day() == atoi(day)
}

// orderOf decides on the first two numbers of a date. Where dates have points, the day comes first.
func orderOf(first, second int, hasPoints bool, dateOrder string) order {
	switch {
	case dateOrder == "mdy":
		return orderMonthFirst
	case dateOrder == "dmy" || first > 12:
		return orderDayFirst
	case second > 12:
		return orderMonthFirst
	case hasPoints:
		return orderDayFirst
	case first == second:
		return orderIrrelevant
	}
	return orderOpen
}

func atoi(digits string) int {
	n, _ := strconv.Atoi(digits) // the callers have checked them
	return n
}

// monthNames are in English, German and French.
var monthNames = [12][]string{
	{"january", "januar", "janvier"}, {"february", "februar", "février"}, {"march", "märz", "mrz", "mars"}, {"april", "avril"},
	{"may", "mai"}, {"june", "juni", "juin"}, {"july", "juli", "juillet"}, {"august", "août"}, {"september", "septembre"},
	{"october", "oktober", "octobre"}, {"november", "novembre"}, {"december", "dezember", "décembre"},
}

// monthOf returns the month that a word names or abbreviates, or 0.
func monthOf(word string) int {
	for k, names := range monthNames {
		for _, name := range names {
			if len(word) >= 3 && word != "jui" && strings.HasPrefix(name, word) {
				return k + 1
			}
		}
	}
	return 0
}

// isDateWord is true of weekdays and their abbreviations, and of the words between a date and a time.
func isDateWord(word string) bool {
	const words = " monday tuesday wednesday thursday friday saturday sunday montag dienstag mittwoch donnerstag freitag samstag sonntag" +
		" lundi mardi mercredi jeudi vendredi samedi dimanche at um à"
	return strings.Contains(words, " "+word)
}

// parseClock reads a time of day in lower case, and returns what follows it.
func parseClock(text string) (elapsed time.Duration, zone string, ok bool) {
	end := len(text) - len(strings.TrimLeft(text, "0123456789:.,"))
	zone = strings.TrimFunc(text[end:], unicode.IsSpace)

	hours, rest, _ := strings.Cut(text[:end], ":")
	minutes, seconds, hasSeconds := strings.Cut(rest, ":")
	if !allDigits(hours) || len(hours) > 2 || !allDigits(minutes) || len(minutes) != 2 {
		return 0, "", false
	}

	if hasSeconds {
		var err error
		elapsed, err = time.ParseDuration(strings.Replace(seconds, ",", ".", 1) + "s")
		if err != nil || elapsed >= time.Minute {
			return 0, "", false
		}
	}

	hour := atoi(hours)
	for k, half := range [...]string{"am", "pm", "a.m.", "p.m."} {
		after, found := strings.CutPrefix(zone, half)
		if !found || (after != "" && after[0] != ' ') {
			continue
		}
		if hour < 1 || hour > 12 {
			return 0, "", false
		}
		hour, zone = hour%12+k%2*12, strings.TrimSpace(after)
	}

	elapsed += time.Duration(hour)*time.Hour + time.Duration(atoi(minutes))*time.Minute
	return elapsed, strings.TrimSuffix(zone, "uhr"), hour < 24 && atoi(minutes) < 60
}

// parseOffset reads a zone in lower case, such as z, +02, +0200, "gmt+02:00 (a name)" or cest, as seconds east of UTC.
// It leaves out abbreviations that several zones share, such as bst, cst and ist.
func parseOffset(zone string) (int, bool) {
	if name, offset, _ := strings.Cut(zone, " "); (name == "utc" || name == "gmt") && strings.IndexAny(offset, "+-") == 0 {
		zone = offset
	}

	zone, name, _ := strings.Cut(zone, " ")
	if !isZoneName(name) {
		return 0, false
	}

	switch zone {
	case "":
		return 0, false
	case "z", "utc", "gmt":
		return 0, true
	case "cet", "mez":
		return 3600, true
	case "cest", "mesz":
		return 2 * 3600, true
	}

	zone = strings.TrimPrefix(strings.TrimPrefix(zone, "utc"), "gmt")
	if zone == "" || (zone[0] != '+' && zone[0] != '-') {
		return 0, false
	}

	hours, minutes, hasColon := strings.Cut(zone[1:], ":")
	if !hasColon {
		minutes = "00"
		if len(hours) == 4 {
			hours, minutes = hours[:2], hours[2:]
		}
	}

	offset := atoi(hours)*3600 + atoi(minutes)*60
	if zone[0] == '-' {
		offset = -offset
	}
	return offset, allDigits(hours) && allDigits(minutes) && len(hours) <= 2 && len(minutes) == 2 && atoi(hours) <= 14 && atoi(minutes) < 60
}

// isZoneName is true of what may follow an offset: nothing, cest, europe/berlin, +03, or a name in parentheses.
// Anything else is a value, which the wrong separator has left in the cell.
func isZoneName(text string) bool {
	if strings.HasPrefix(text, "(") {
		return strings.HasSuffix(text, ")")
	}
	if strings.IndexAny(text, "+-") == 0 {
		return allDigits(text[1:])
	}
	return !strings.ContainsFunc(text, func(c rune) bool { return !unicode.IsLetter(c) && !strings.ContainsRune(" /_-[]", c) })
}
