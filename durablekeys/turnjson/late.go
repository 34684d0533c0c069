package turnjson

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
)

var lateMembers = []string{"to", "status", "headers", "body", "text", "base64"}

// idLength is the number of hexadecimal digits in the ID of a turn.
const idLength = 32

func isID(text string) bool {
	return len(text) == idLength && strings.Trim(text, "0123456789abcdef") == ""
}

// readLate reads the members defer and respond. hasResponse says that the reply has set a part of its own response.
func (r *Reply) readLate(o object, hasResponse bool) error {
	switch defers := string(o["defer"]); {
	case defers == "" || defers == "false":
	case defers != "true":
		return errors.New("defer must be true or false")
	case hasResponse:
		return errors.New("it has defer together with a status, headers or a body; put those into respond")
	default:
		r.Defers, r.Response = true, []byte(entries.Deferral)
	}

	if o["respond"] == nil {
		return nil
	}
	return r.readRespond(o["respond"])
}

// readRespond keeps the first response to each request.
func (r *Reply) readRespond(list []byte) error {
	if list[0] != '[' {
		return errors.New("respond must be a list of responses")
	}

	count, bytes := 0, 0
	for item := range valuejson.Items(list) {
		count++
		late, err := parseLate(item)
		if err != nil {
			return fmt.Errorf("in response %d of respond, %w", count, err)
		}

		bytes += len(late.Response)
		if count > durablekeys.MaxRespond || bytes > durablekeys.MaxRespondSize {
			return fmt.Errorf("respond has more than %d responses or %d bytes", durablekeys.MaxRespond, durablekeys.MaxRespondSize)
		}
		if r.responseTo(late.To) == nil {
			r.Respond = append(r.Respond, late)
		}
	}
	return nil
}

func parseLate(text []byte) (late durablekeys.LateResponse, err error) {
	o, err := parseObject("the response", text, lateMembers)
	if err != nil {
		return late, err
	}

	late.To, err = o.text("to")
	if err != nil || !isID(late.To) {
		return late, fmt.Errorf("to must be the id of a deferred request's turn, which has %d hexadecimal digits", idLength)
	}

	var r Reply
	_, err = r.readResponse(o, durablekeys.MaxStoredResponse)
	late.Response = r.Response
	return late, err
}

// responseTo returns the reply's late response to a request; nil for none.
func (r *Reply) responseTo(id string) []byte {
	n := slices.IndexFunc(r.Respond, func(late durablekeys.LateResponse) bool { return late.To == id })
	if n < 0 {
		return nil
	}
	return r.Respond[n].Response
}

// RespondAtOnce replaces a deferral with the response, if the same reply has one for its own request.
func (r *Reply) RespondAtOnce(id string) {
	if own := r.responseTo(id); r.Defers && own != nil {
		r.Defers, r.Response = false, own
	}
}
