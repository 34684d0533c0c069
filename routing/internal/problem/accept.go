package problem

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

// maxMediaRanges is how many entries of an Accept field are read.
const maxMediaRanges = 32

// acceptance is the rank that an Accept field gives one format (RFC 9110, 12.5.1). The zero value is not acceptable.
type acceptance struct {
	quality     float64
	specificity int // of the media range that applies: 1 for */*, 2 for type/*, 3 for type/subtype
}

// consider applies a media range that matches the format, unless a more specific one has.
func (a *acceptance) consider(specificity int, quality float64) {
	if specificity > a.specificity || (specificity == a.specificity && quality > a.quality) {
		*a = acceptance{quality, specificity}
	}
}

// WantsPage reports whether the client of a request gets HTML for an error, rather than a problem document.
func WantsPage(fields []http1.Field) bool {
	var accept []string
	for k := range fields {
		if http1.EqualName(fields[k].Name, "Accept") {
			accept = append(accept, string(fields[k].Value))
		}
	}
	return PrefersHTML(accept) && !header.IsGRPC(http1.Lookup(fields, "Content-Type"))
}

// PrefersHTML reports whether the values of an Accept field rank HTML above JSON. At equal quality the more
// specific range wins, and then JSON: so */* and a missing field get JSON.
func PrefersHTML(accept []string) bool {
	var html, json acceptance

	rest := strings.Join(accept, ",")
	for n := 0; rest != "" && n < maxMediaRanges; n++ {
		var entry string
		entry, rest = cutUnquoted(rest, ',')
		mediaRange, parameters := cutUnquoted(entry, ';')
		quality := qualityOf(parameters)

		switch strings.ToLower(strings.TrimSpace(mediaRange)) {
		case "*/*":
			html.consider(1, quality)
			json.consider(1, quality)
		case "text/*":
			html.consider(2, quality)
		case "text/html":
			html.consider(3, quality)
		case "application/*":
			json.consider(2, quality)
		case "application/json", "application/problem+json":
			json.consider(3, quality)
		}
	}

	rank := cmp.Or(cmp.Compare(html.quality, json.quality), cmp.Compare(html.specificity, json.specificity))
	return html.quality > 0 && rank > 0
}

// qualityOf returns the weight among the parameters of a media range: 1 if there is none, 0 if it is not valid.
func qualityOf(parameters string) float64 {
	for parameters != "" {
		var parameter string
		parameter, parameters = cutUnquoted(parameters, ';')
		name, value, _ := strings.Cut(parameter, "=")
		if !strings.EqualFold(strings.TrimSpace(name), "q") {
			continue
		}

		quality, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
		if err == nil && quality >= 0 && quality <= 1 {
			return quality
		}
		return 0
	}
	return 1
}

// cutUnquoted splits a text at the first separator outside a quoted string.
func cutUnquoted(text string, separator byte) (before, after string) {
	isQuoted := false
	for k := 0; k < len(text); k++ {
		switch c := text[k]; {
		case c == '\\' && isQuoted:
			k++
		case c == '"':
			isQuoted = !isQuoted
		case c == separator && !isQuoted:
			return text[:k], text[k+1:]
		}
	}
	return text, ""
}
