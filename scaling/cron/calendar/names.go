package calendar

import "strings"

// names are the shorthands of crontab(5), except @reboot, which is no time.
var names = map[string]string{
	"@hourly":   "0 * * * *",
	"@daily":    "0 0 * * *",
	"@midnight": "0 0 * * *",
	"@weekly":   "0 0 * * 0",
	"@monthly":  "0 0 1 * *",
	"@yearly":   "0 0 1 1 *",
	"@annually": "0 0 1 1 *",
}

// Expand returns the five fields that a name such as @daily stands for, and any other text unchanged.
// The API stores the fields, which nodes of every release can read.
func Expand(expression string) string {
	if fields, isName := names[strings.ToLower(strings.TrimSpace(expression))]; isName {
		return fields
	}
	return expression
}
