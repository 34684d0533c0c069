package promquery

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Warnings name the stores behind Prometheus, whose URLs may contain credentials. Every viewer reads them.
var (
	urlPattern     = regexp.MustCompile(`\w+://[^\s"]+`)
	addressPattern = regexp.MustCompile(`(\[[0-9a-fA-F:.]+\]|[\w.-]*[a-zA-Z.][\w.-]*):\d+`)
)

// summarize returns the first warning without URLs and addresses, or "" if there is none. Some versions
// of Prometheus list remarks about the query's style among the warnings; those are ignored.
func summarize(warnings []string) string {
	warnings = slices.DeleteFunc(warnings, func(w string) bool { return strings.HasPrefix(w, "PromQL info:") })
	if len(warnings) == 0 {
		return ""
	}

	text := urlPattern.ReplaceAllString(warnings[0], "URL")
	text = addressPattern.ReplaceAllString(text, "ADDRESS")
	text = fmt.Sprintf("%.160s", strings.Join(strings.Fields(text), " "))
	if text == "" {
		text = "no details"
	}
	if more := len(warnings) - 1; more > 0 {
		text += fmt.Sprintf(" (and %d more)", more)
	}
	return text
}
