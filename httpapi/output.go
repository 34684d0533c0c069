package httpapi

import (
	"bytes"
	"net/http"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// instanceOutput responds with the last lines of an instance. The route has the rights of logs.
func instanceOutput(c *call) error {
	_, i, err := stateWith(c, func(s *fsm.State) (*fsm.Instance, error) { return s.InstanceOrRun(c.param("instance")) })
	if err != nil {
		return err
	}
	if c.s.cfg.Output == nil {
		return unavailable("does not serve the output of instances")
	}

	out, err := c.s.cfg.Output(c.ctx, i)
	if err != nil {
		return err
	}
	if out.Lines == nil {
		out.Lines = []string{}
	}
	return c.json(http.StatusOK, out)
}

// quotesReasons reports whether a route's responses can quote the reason of an instance. Other
// routes return users' data, which must stay as it is.
func (r *route) quotesReasons() bool {
	switch r.id {
	case "get-instance-output", "export":
		return false
	}
	return slices.Contains([]string{"instances", "groups", "rollouts", "why", "events", "cluster", "nodes", "files"}, r.tag)
}

// withoutOutput cuts every string of a JSON document at [fsm.OutputMarker]. Earlier releases have put
// output into reasons, which many responses quote. The rows are cleaned only when all nodes are
// upgraded, and recent events keep the old text after that.
func withoutOutput(document []byte) []byte {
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
