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
)

// Receipts store fingerprints, so a later release must compute the same ones.

const fingerprintSize = 16

// credentialFields say who a client is. The last is the user that the proxy's own password has admitted.
var credentialFields = []string{"authorization", "cookie", "x-api-key", "x-forwarded-user"}

// Fingerprint returns a hash of what a repeat must share with the request. That excludes the host, because a repeat may
// enter through another node.
func (r *Request) Fingerprint() string {
	h := sha256.New()
	h.Write(r.appendIdentity(nil))
	h.Write(r.body)
	return string(h.Sum(nil)[:fingerprintSize])
}

// appendIdentity appends the method, the target and the credentials.
func (r *Request) appendIdentity(b []byte) []byte {
	b = append(b, r.method+" "+r.target+"\n"...)
	for _, f := range r.fields {
		if slices.Contains(credentialFields, f.name) {
			b = append(b, f.name+":"+f.value+"\n"...)
		}
	}
	return append(b, '\n')
}

// FormFingerprint is [Request.Fingerprint] without the boundary of a multipart form, which clients choose anew for a
// repeat. It returns "" unless the body is a well-formed form.
func (r *Request) FormFingerprint() string {
	boundary := r.formBoundary()
	if boundary == "" {
		return ""
	}

	h := sha256.New()
	h.Write(r.appendIdentity([]byte("\nform\n"))) // no method begins so

	form := multipart.NewReader(bytes.NewReader(r.body), boundary)
	var content bytes.Buffer
	for {
		part, err := form.NextRawPart()
		if err == io.EOF { // a wrapped one is an error
			return string(h.Sum(nil)[:fingerprintSize])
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
