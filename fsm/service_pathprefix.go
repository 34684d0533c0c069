package fsm

import (
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

var (
	// pathEscapePattern matches the escapes that a path prefix may have: a space, and bytes above ASCII.
	// Others, such as %2F, mean different things to different servers.
	pathEscapePattern = regexp.MustCompile(`%(20|[89A-Fa-f][0-9A-Fa-f])`)
	// extendedPathPattern is pathPattern with spaces, and all above ASCII but control characters. It
	// uses no Unicode class, because those change with the version of Go.
	extendedPathPattern = regexp.MustCompile(`^/[A-Za-z0-9._~!$&'()*+,;=:@/ \x{A0}-\x{10FFFF}-]*$`)
)

// DecodedPathPrefix returns PathPrefix with its percent-encoded spaces and non-ASCII bytes decoded.
func (s *Service) DecodedPathPrefix() string { return decodePathPrefix(s.PathPrefix) }

func decodePathPrefix(prefix string) string {
	if !strings.Contains(prefix, "%") {
		return prefix
	}
	return pathEscapePattern.ReplaceAllStringFunc(prefix, func(escape string) string {
		c, _ := strconv.ParseUint(escape[1:], 16, 8) // the pattern has checked the digits
		return string([]byte{byte(c)})
	})
}

// isExtendedPathPrefix reports whether the characters of a prefix are valid only from [LevelOperations] on.
func isExtendedPathPrefix(prefix string) bool {
	if pathPattern.MatchString(prefix) || strings.Contains(prefix, " ") {
		return false
	}
	decoded := decodePathPrefix(prefix)
	return utf8.ValidString(decoded) && extendedPathPattern.MatchString(decoded)
}

func (s *Service) validatePathPrefix(f *fieldErrors, level int) {
	const field = "service.pathPrefix"
	p := s.PathPrefix
	if p == "" {
		return
	}

	isPath := len(p) <= maxPathPrefix && p[0] == '/' && !strings.Contains(p, "//") &&
		!strings.Contains(p+"/", "/./") && !strings.Contains(p+"/", "/../")
	if !isPath || level < LevelOperations {
		f.check(isPath && pathPattern.MatchString(p), field, "must be a path such as /shop, without //, . or .. segments, at most %d bytes", maxPathPrefix)
		return
	}

	f.check(pathPattern.MatchString(p) || isExtendedPathPrefix(p), field,
		"may contain only letters, digits, %s, %%20 for a space, and non-ASCII characters as raw or percent-encoded UTF-8", "/._~!$&'()*+,;=:@-")
}
