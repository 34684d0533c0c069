package turnjson

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys/entries"
)

// Receipts store fingerprints, so a later release must compute the same ones.

// credentialFields say who a client is. The last is the user that the proxy's own password has admitted.
var credentialFields = []string{"authorization", "cookie", "x-api-key", "x-forwarded-user"}

// Fingerprint returns a hash of what a repeat must share with the request. That excludes the host, because a repeat may
// enter through another node.
func (r *Request) Fingerprint() string { return r.hashBody(r.identity()) }

// FormFingerprint is [Request.Fingerprint] without the boundary of a multipart form, which clients choose anew for a
// repeat. It returns "" unless the body is a well-formed form.
func (r *Request) FormFingerprint() string { return r.hashForm(r.identity()) }

// IdentityFingerprint is [Request.FormFingerprint], or else [Request.Fingerprint], with only the named cookies and the cookie
// of the proxy's session, if that is not "". It covers the names, so that no hash of one list matches a hash of another.
//
// It returns "" unless each named cookie has a value: otherwise a mistyped name would make clients alike that share the
// other cookies. The session's cookie is not enough, because it may outlive a login.
func (r *Request) IdentityFingerprint(names []string, session string) string {
	if len(names) == 0 {
		return ""
	}

	named := r.cookiesNamed(names)
	for _, name := range names {
		if !slices.ContainsFunc(named, func(c field) bool { return c.name == name && hasValue(c) }) {
			return ""
		}
	}

	cookies := append(named, r.cookiesNamed([]string{session})...)
	if slices.ContainsFunc(cookies, isCutShort) {
		return ""
	}

	list := slices.Compact(slices.Sorted(slices.Values(names)))
	identity := fmt.Appendf(nil, "\ncookies\n%s\n", strings.Join(list, ";")) // no method begins so
	for _, c := range cookies {
		identity = append(identity, c.name+"="+c.value+"\n"...)
	}
	identity = r.appendIdentity(append(identity, '\n'), "cookie")

	if form := r.hashForm(identity); form != "" {
		return form
	}
	return r.hashBody(identity)
}

// cookiesNamed returns the cookies that have one of the names, sorted by name. Those of one name keep their order. Unlike
// net/http, it keeps a value with invalid bytes, which a program may still accept.
func (r *Request) cookiesNamed(names []string) (cookies []field) {
	for _, header := range r.values("cookie") {
		for pair := range strings.SplitSeq(header, ";") {
			name, value, _ := strings.Cut(pair, "=")
			name = strings.Trim(name, " \t")
			if name != "" && slices.Contains(names, name) {
				cookies = append(cookies, field{name, strings.Trim(value, " \t")})
			}
		}
	}

	slices.SortStableFunc(cookies, func(a, b field) int { return strings.Compare(a.name, b.name) })
	return cookies
}

func hasValue(cookie field) bool { return cookie.value != "" && cookie.value != `""` }

// isCutShort reports whether a cookie's value has an open quote. Some programs then read on beyond the semicolon.
func isCutShort(cookie field) bool {
	rest, isQuoted := strings.CutPrefix(cookie.value, `"`)
	isClosed := strings.HasSuffix(rest, `"`) && !strings.HasSuffix(rest, `\"`)
	return isQuoted && !isClosed
}

// identity returns the method, the target and all credentials.
func (r *Request) identity() []byte { return r.appendIdentity(nil, "") }

// appendIdentity appends the method, the target, and the credentials other than the field that is named by except.
func (r *Request) appendIdentity(b []byte, except string) []byte {
	b = append(b, r.method+" "+r.target+"\n"...)
	for _, f := range r.fields {
		if f.name != except && slices.Contains(credentialFields, f.name) {
			b = append(b, f.name+":"+f.value+"\n"...)
		}
	}
	return append(b, '\n')
}

// hashBody returns the hash of an identity and the body.
func (r *Request) hashBody(identity []byte) string {
	h := sha256.New()
	h.Write(identity)
	h.Write(r.body)
	return string(h.Sum(nil)[:entries.FingerprintSize])
}

// hashForm returns the hash of an identity and the parts of the body, or "" unless that is a well-formed form.
func (r *Request) hashForm(identity []byte) string {
	boundary := r.formBoundary()
	if boundary == "" {
		return ""
	}

	h := sha256.New()
	h.Write([]byte("\nform\n")) // no identity begins so
	h.Write(identity)

	form := multipart.NewReader(bytes.NewReader(r.body), boundary)
	var content bytes.Buffer
	for {
		part, err := form.NextRawPart()
		if err == io.EOF { // a wrapped one is an error
			return string(h.Sum(nil)[:entries.FingerprintSize])
		}
		if err != nil {
			return ""
		}

		content.Reset()
		if _, err := content.ReadFrom(part); err != nil {
			return ""
		}
		h.Write(appendPartHead(nil, part, content.Len()))
		h.Write(content.Bytes())
	}
}

// formBoundary returns the boundary of a multipart form that ends with its last delimiter, or else "". The reader of forms
// does not notice one that is cut off in the header of a part.
func (r *Request) formBoundary() string {
	types := r.values("content-type")
	if len(types) != 1 {
		return ""
	}
	media, parameters, err := mime.ParseMediaType(types[0])
	if err != nil || media != "multipart/form-data" {
		return ""
	}

	boundary, trimmed := parameters["boundary"], bytes.TrimRight(r.body, "\r\n")
	lastLine := trimmed[bytes.LastIndexByte(trimmed, '\n')+1:]
	if string(lastLine) != "--"+boundary+"--" {
		return ""
	}
	return boundary
}

// appendPartHead appends the header of a part and the size of its content, in a form that no other part shares.
func appendPartHead(b []byte, part *multipart.Part, size int) []byte {
	for _, name := range slices.Sorted(maps.Keys(part.Header)) {
		for _, value := range part.Header[name] {
			b = fmt.Appendf(b, "%s:%s\n", name, value)
		}
	}
	return fmt.Appendf(b, "\n%d\n", size)
}
