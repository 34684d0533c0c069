package scaling

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
)

// seconds rounds up: "cooldown for another 0s" would be a lie.
func seconds(d time.Duration) time.Duration {
	return (d + time.Second - 1).Truncate(time.Second)
}

// shorten cuts a sentence to what the replicated state takes, between runes.
func shorten(s string) string {
	if len(s) <= maxReason {
		return s
	}
	const ellipsis = "…"
	cut := maxReason - len(ellipsis)
	for cut > 0 && !utf8.RuneStart(s[cut]) {
		cut--
	}
	return s[:cut] + ellipsis
}

// listed joins names, the first few of them.
func listed(names []string) string {
	if len(names) <= maxNodesNamed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNodesNamed], ", "), len(names)-maxNodesNamed)
}
