package htpasswd

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
)

// A hash that is taken for a password logs in by itself, and the real password does not. These patterns must not match
// what people or generators choose as passwords, so bare hexadecimal and base64 are not among them.
var (
	// cryptPattern is the format of crypt(3), also after a prefix and with dollar signs that are escaped for a shell or Compose.
	cryptPattern = regexp.MustCompile(`\$(1|2[abxy]?|5|6|7|g?y|apr1|sha1|scrypt|argon2(i|d|id)|pbkdf2[-\w]*)\\?\$[\w./+=,$\\]{22,}`)
	// ldapPattern is a scheme in braces with its base64, as from htpasswd -s.
	ldapPattern = regexp.MustCompile(`\{S?(SHA\d*|MD5)\}[A-Za-z0-9+/]{22,}`)
	// digestPattern is REALM:HASH, as from htdigest.
	digestPattern = regexp.MustCompile(`^[^:]+:([0-9a-f]{32}|[0-9a-f]{64})$`)
	// namedPattern has the formats of Django, Werkzeug, PostgreSQL and MySQL.
	namedPattern = regexp.MustCompile(`^(pbkdf2|scrypt|SCRAM-SHA-256)[\w:]*\$.{32,}$|^\*[0-9A-F]{40}$`)

	// desPattern also matches one in four random passwords of 13 characters. The last character of a hash has only four
	// bits, and Apache allows a comment after it.
	desPattern = regexp.MustCompile(`^([./0-9A-Za-z]{12}|_[./0-9A-Za-z]{18})[.26AEIMQUYcgkosw](:|$)`)
)

// unsupported returns an error if the entry has what can only be a hash, but none that the proxy can check.
func (e entry) unsupported() error {
	text := e.password.Text
	decoded, _ := base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "=")) // a line may have been cut off

	var what string
	switch {
	case e.password.IsHash:
		return nil
	case digestPattern.MatchString(text):
		what = "the format of htdigest, USER:REALM:HASH"
	case cryptPattern.Match(decoded), ldapPattern.Match(decoded):
		what = "a hash in base64"
	case cryptPattern.MatchString(text), ldapPattern.MatchString(text), namedPattern.MatchString(text):
		what = "a hash that is not bcrypt, or that has quotes, escapes or other text around it"
	default:
		return nil
	}
	return fmt.Errorf("line %d has %s; use: htpasswd -nB USER", e.line, what)
}
