package fsm

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// MaxErrorPage is the size limit of a [Service]'s error page, in bytes.
const MaxErrorPage = 32 << 10

// pageFileName matches what somebody writes who takes the field of a page for a path or a URL.
var pageFileName = regexp.MustCompile(`(?i)^([^<\n]+\.html?|https?://[^<\s]+)$`)

func (s *Service) validateErrorPage(f *fieldErrors) {
	f.page("service.errorPage", s.ErrorPage, MaxErrorPage)
	f.check(s.ErrorPage == "" || !s.hasTCP(), "service.errorPage", "needs HTTP; a tcp listener passes bytes through")
}

// page checks the HTML of a page, which may be omitted.
func (f *fieldErrors) page(field, html string, limit int) {
	text := strings.TrimSpace(html)
	switch {
	case html == "":
	case len(html) > limit:
		f.add(field, "has %d bytes, at most %d are allowed", len(html), limit)
	case !utf8.ValidString(html) || strings.ContainsRune(html, 0):
		f.add(field, "must be text in UTF-8")
	case text == "":
		f.add(field, "is blank; omit it for the built-in page")
	case pageFileName.MatchString(text):
		f.add(field, "must be the HTML itself, not the name of a file or a URL")
	}
}
