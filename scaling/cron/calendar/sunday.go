package calendar

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// As in crontab(5), Sunday is 7 as well as 0. The cron library knows only 0 to 6, so the terms that
// need the 7 are rewritten before it parses them.

// withSundayAsZero rewrites a cron expression's days of the week. It returns any other text unchanged.
func withSundayAsZero(expression string) string {
	fields := strings.Fields(expression)
	if len(fields) != 5 {
		return expression
	}

	terms := strings.Split(fields[4], ",")
	for k, term := range terms {
		terms[k] = rewriteWeekdays(term)
	}

	days := strings.Join(terms, ",")
	if days == fields[4] {
		return expression
	}
	return strings.Join(append(fields[:4], days), " ")
}

var (
	weekdayNames = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}
	// rangeToSunday matches "1-7", "sat-sun" and "1-7/2", with the first day, the last one and the step.
	rangeToSunday = regexp.MustCompile(`^([0-7]|sun|mon|tue|wed|thu|fri|sat)-(7|sun)(?:/([1-9]))?$`)
)

// rewriteWeekdays turns a 7 into 0, and a range that ends on day 7 into a list.
func rewriteWeekdays(term string) string {
	if term == "7" || term == "7L" {
		return "0" + term[1:]
	}

	match := rangeToSunday.FindStringSubmatch(strings.ToLower(term))
	if match == nil {
		return term
	}

	first, err := strconv.Atoi(match[1])
	if err != nil {
		first = slices.Index(weekdayNames, match[1])
	}
	if first == 0 && match[2] == "sun" { // from Sunday to the same Sunday
		return term
	}

	step, err := strconv.Atoi(match[3])
	if err != nil {
		step = 1
	}

	var days []string
	for day := first; day <= 7; day += step {
		days = append(days, strconv.Itoa(day%7))
	}
	return strings.Join(days, ",")
}
