package api

import (
	"bytes"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// quotesReasons reports whether a route's responses can quote the reason of an instance. Other
// routes return users' data, which must stay as it is.
func (r *Route) quotesReasons() bool {
	switch r.ID {
	case "get-instance-output", "export":
		return false
	}
	return slices.Contains([]string{"instances", "groups", "rollouts", "why", "events", "cluster", "nodes", "files"}, r.Tag)
}

// WithoutOutput cuts every string of a JSON document at [fsm.OutputMarker]. Earlier releases have put
// output into reasons, which many responses quote. The leader cleans the rows only after the
// upgrade, and recent events keep the old text after that.
func WithoutOutput(document []byte) []byte {
	marker := []byte(fsm.OutputMarker)
	if !bytes.Contains(document, marker) {
		return document
	}

	cleaned := make([]byte, 0, len(document))
	for {
		before, output, found := bytes.Cut(document, marker)
		cleaned = append(cleaned, before...)
		if !found {
			return cleaned
		}
		document = output[closingQuote(output):]
	}
}

// closingQuote returns where the JSON string ends that a text is the rest of.
func closingQuote(text []byte) int {
	for k := 0; k < len(text); k++ {
		switch text[k] {
		case '\\':
			k++
		case '"':
			return k
		}
	}
	return len(text)
}
