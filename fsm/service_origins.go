package fsm

import (
	"regexp"
	"slices"
	"strings"
)

const maxOrigins = 64

// originPattern matches an origin as browsers send it. Apps in a web view have schemes of their own.
var originPattern = regexp.MustCompile(`^[a-z][a-z0-9+.-]{0,31}://([a-z0-9_.-]{1,253}|\[[0-9a-f:.]{2,45}\])(:[1-9][0-9]{0,4})?$`)

func (r *ShardRoute) validateOrigins(f *fieldErrors) {
	const field = "service.routeByShard.origins"
	if r.Origins == nil || len(*r.Origins) == 0 {
		return
	}

	origins := *r.Origins
	f.check(r.Durable, field, "needs durable keys")
	f.check(len(origins) <= maxOrigins, field, "has %d origins; at most %d are allowed", len(origins), maxOrigins)
	if n := slices.IndexFunc(origins, func(origin string) bool { return !isOrigin(origin) }); n >= 0 {
		f.add(field, "has %q; write * or an origin such as https://app.example.com, in lower case and without a path or a default port", short(origins[n]))
	}
}

func isOrigin(text string) bool {
	hasDefaultPort := (strings.HasPrefix(text, "https:") && strings.HasSuffix(text, ":443")) || (strings.HasPrefix(text, "http:") && strings.HasSuffix(text, ":80"))
	return text == "*" || (originPattern.MatchString(text) && !hasDefaultPort)
}
