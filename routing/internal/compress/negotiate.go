package compress

import (
	"bytes"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// textTypes are the media types worth compressing, beside text/*, *+json and *+xml.
var textTypes = []string{
	"application/javascript", "application/json", "application/wasm", "application/x-javascript", "application/x-ndjson", "application/xml",
	"application/yaml", "font/otf", "font/ttf",
}

// Negotiate returns the coding that suits a request and its response, or nil. It adds Vary to a response that another
// client might get compressed.
func Negotiate(req *http1.Request, resp *http1.Response) *Coding {
	isCandidate := isText(header.Passed(resp.Fields, "Content-Type")) && !header.Has(resp.Fields, "Content-Encoding")
	if !isCandidate && resp.Status != http.StatusNotModified {
		return nil
	}
	if !header.HasElement(resp.Fields, "Vary", "Accept-Encoding") {
		resp.Fields = append(resp.Fields, http1.Field{Name: []byte("Vary"), Value: []byte("Accept-Encoding")})
	}

	chosen := acceptedCoding(req.Fields)
	if chosen == nil || req.Minor == 0 || !mayTransform(resp) {
		return nil
	}
	return chosen
}

// Announce changes the head of a response to that of its compressed form.
func (c *Coding) Announce(resp *http1.Response) {
	header.Drop(resp.Fields, "Content-Length", "Accept-Ranges", "Content-Digest", "Content-MD5", "Digest", "Repr-Digest")
	header.Set(resp, "Content-Encoding", []byte(c.name))
	if tag := header.Passed(resp.Fields, "ETag"); bytes.HasPrefix(tag, []byte(`"`)) { // a strong one promises the same bytes
		header.Set(resp, "ETag", append([]byte("W/"), tag...))
	}
}

// mayTransform reports whether a response has a whole body that is worth compressing, and allows that.
func mayTransform(resp *http1.Response) bool {
	switch {
	case resp.Body == http1.BodyNone, resp.Body == http1.BodyLength && resp.Length < minCompressed:
		return false
	case resp.Status == http.StatusResetContent: // it must have no content, and an encoder's frame would be some
		return false
	case resp.Status == http.StatusPartialContent, header.Has(resp.Fields, "Content-Range"), header.Has(resp.Fields, "Trailer"):
		return false
	}
	return !header.HasElement(resp.Fields, "Cache-Control", "no-transform")
}

func isText(contentType []byte) bool {
	media, _, _ := strings.Cut(strings.ToLower(string(contentType)), ";")
	media = strings.TrimSpace(media)

	if media == "text/event-stream" {
		return false
	}

	isStructured := strings.HasSuffix(media, "+json") || strings.HasSuffix(media, "+xml")
	return strings.HasPrefix(media, "text/") || slices.Contains(textTypes, media) || (isStructured && !header.IsGRPC(media))
}

// acceptedCoding returns the coding that a request names with the highest weight, or nil.
func acceptedCoding(fields []http1.Field) (best *Coding) {
	accepted := header.Elements(fields, "Accept-Encoding")
	highest := 0.0
	for _, c := range codings {
		for _, element := range accepted {
			name, parameters, _ := bytes.Cut(element, []byte(";"))
			weight := 1.0
			if q := header.Parameter(parameters, "q"); q != nil {
				weight, _ = strconv.ParseFloat(string(q), 64) // 0 if it is no number
			}

			if http1.EqualName(bytes.TrimSpace(name), c.name) && weight > highest {
				best, highest = c, weight
			}
		}
	}
	return best
}
