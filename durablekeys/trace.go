package durablekeys

import (
	"slices"
	"strings"
)

// TraceHeader is the header of W3C Trace Context that Paceline passes on (ADR 140).
const TraceHeader = "traceparent"

// Trace is a valid value of [TraceHeader] in version 00, or "" for none. Only [ParseTrace] makes one.
type Trace string

const (
	traceLength = 55
	hexDigits   = "0123456789abcdef"
)

// ParseTrace returns the trace of a request, given its values of [TraceHeader]. It is "" unless there is exactly one, which is valid.
func ParseTrace(values ...string) Trace {
	if len(values) != 1 || !isTraceparent(values[0]) {
		return ""
	}

	text := values[0]
	if text[:2] == "00" {
		return Trace(strings.Clone(text)) // it must not keep a request's head in memory
	}

	// The standard has a later version passed on as the known one, with only the flag for sampling.
	isSampled := strings.IndexByte(hexDigits, text[traceLength-1])%2 == 1
	if isSampled {
		return Trace("00" + text[2:53] + "01")
	}
	return Trace("00" + text[2:53] + "00")
}

// TraceIDIn returns the part of a value of [TraceHeader] that is the trace's ID; nil if the value is invalid.
func TraceIDIn(value []byte) []byte {
	if !isTraceparent(value) {
		return nil
	}
	return value[3:35]
}

func isTraceparent[T string | []byte](text T) bool {
	if len(text) < traceLength {
		return false
	}

	version, traceID, parentID, flags, rest := text[:2], text[3:35], text[36:52], text[53:traceLength], text[traceLength:]
	hasDashes := text[2] == '-' && text[35] == '-' && text[52] == '-'
	hasValidEnd := len(rest) == 0 || (string(version) != "00" && rest[0] == '-')
	return hasDashes && hasValidEnd && isHex(version) && string(version) != "ff" && isID(traceID) && isID(parentID) && isHex(flags)
}

func isHex[T string | []byte](text T) bool { return hasOnly(text, hexDigits) }

func isID[T string | []byte](text T) bool { return isHex(text) && !hasOnly(text, "0") }

func hasOnly[T string | []byte](text T, allowed string) bool {
	for n := range len(text) {
		if strings.IndexByte(allowed, text[n]) < 0 {
			return false
		}
	}
	return true
}

// ID returns the 32 hexadecimal digits that name the whole trace; "" for none.
func (t Trace) ID() string {
	if t == "" {
		return ""
	}
	return string(t[3:35])
}

// TraceStateHeader is the header in which vendors add to a [Trace]. It reaches only the turn of the client's request.
const TraceStateHeader = "tracestate"

// TraceState is a value of [TraceStateHeader] that any web server accepts, or "" for none. Only [ParseTraceState] makes one.
type TraceState string

// W3C Trace Context has a state of up to maxTraceState bytes passed on. A longer one first loses its members above longTraceMember.
const (
	maxTraceState   = 512
	longTraceMember = 128
)

// ParseTraceState joins a request's values of [TraceStateHeader], and drops whole members of a state that is too long.
// It returns "" if a member is not printable ASCII.
func ParseTraceState(values ...string) TraceState {
	var members []string
	for member := range strings.SplitSeq(strings.Join(values, ","), ",") {
		member = strings.Trim(member, " \t")
		if strings.ContainsFunc(member, func(c rune) bool { return c < ' ' || c > '~' }) {
			return ""
		}
		if member != "" {
			members = append(members, member)
		}
	}

	state := strings.Join(members, ",")
	if len(state) > maxTraceState {
		members = slices.DeleteFunc(members, func(member string) bool { return len(member) > longTraceMember })
		state = strings.Join(members, ",")
	}
	if len(state) > maxTraceState {
		state = state[:strings.LastIndexByte(state[:maxTraceState+1], ',')]
	}
	return TraceState(state)
}
