package keyserver

import (
	"maps"
	"net/url"
	"slices"
	"strconv"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
	"github.com/pacelinehq/paceline/fsm"
)

func invalid(format string, args ...any) *fsm.Error {
	return fsm.Errorf(fsm.Invalid, "", "", format, args...)
}

// parseQuery reads the selection of a read.
func parseQuery(text string) (durablekeys.Query, error) {
	if text == "" {
		return durablekeys.Query{}, nil
	}
	parameters, err := url.ParseQuery(text)
	if err != nil {
		return durablekeys.Query{}, invalid("the query is not valid: %v", err)
	}

	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		switch {
		case name == "name":
		case name != "prefix" && name != "after" && name != "limit":
			return durablekeys.Query{}, invalid("the query has the unknown parameter %.64q", name).WithHint("select by name, or by prefix, after and limit")
		case len(parameters[name]) > 1:
			return durablekeys.Query{}, invalid("the query has %s twice", name)
		case parameters.Has("name"):
			return durablekeys.Query{}, invalid("the query cannot combine name with %s", name)
		}
	}

	q := durablekeys.Query{Names: parameters["name"], Prefix: parameters.Get("prefix"), After: parameters.Get("after")}
	if parameters.Has("limit") {
		q.Limit, err = strconv.Atoi(parameters.Get("limit"))
		if err != nil || q.Limit < 1 || q.Limit > durablekeys.MaxReadValues {
			return durablekeys.Query{}, invalid("the limit must be a number from 1 to %d", durablekeys.MaxReadValues)
		}
	}
	return q, nil
}

// encodeRead returns the response to a read. It copies the values as they were written.
func encodeRead(s *durablekeys.State) []byte {
	size := len(`{"revision":18446744073709551615,"values":{},"more":true,"alarm":""}`) + len(valuejson.TimeLayout) + 1
	for _, v := range s.Values {
		size += len(v.Name) + len(v.JSON) + len(`"":,`)
	}

	b := append(appendRevision(make([]byte, 0, size), s), `,"values":{`...)
	for n, v := range s.Values {
		if n > 0 {
			b = append(b, ',')
		}
		b = append(valuejson.AppendString(b, v.Name), ':')
		b = append(b, v.JSON...)
	}
	b = append(b, '}')

	if s.HasMore {
		b = append(b, `,"more":true`...)
	}
	return appendEnd(b, s)
}

// encodeWritten returns the response to a write.
func encodeWritten(s *durablekeys.State) []byte {
	return appendEnd(appendRevision(make([]byte, 0, 80), s), s)
}

func appendRevision(b []byte, s *durablekeys.State) []byte {
	return strconv.AppendUint(append(b, `{"revision":`...), s.Revision, 10)
}

// appendEnd omits a missing alarm: sent back, a null would cancel one.
func appendEnd(b []byte, s *durablekeys.State) []byte {
	if !s.Alarm.IsZero() {
		b = append(b, `,"alarm":"`...)
		b = append(s.Alarm.UTC().AppendFormat(b, valuejson.TimeLayout), '"')
	}
	return append(b, "}\n"...)
}
