package durablekeys

import "strings"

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
	if len(values) != 1 || len(values[0]) < traceLength {
		return ""
	}

	text, rest := values[0][:traceLength], values[0][traceLength:]
	version, traceID, parentID, flags := text[:2], text[3:35], text[36:52], text[53:]
	hasDashes := text[2] == '-' && text[35] == '-' && text[52] == '-'
	if !hasDashes || !isHex(version) || !isTraceID(traceID) || !isTraceID(parentID) || !isHex(flags) {
		return ""
	}

	switch {
	case version == "00" && rest == "":
		return Trace(strings.Clone(text)) // it must not keep a request's head in memory
	case version == "00", version == "ff", rest != "" && rest[0] != '-':
		return ""
	}

	// The standard has a later version passed on as the known one, with only the flag for sampling.
	isSampled := strings.IndexByte(hexDigits, flags[1])%2 == 1
	if isSampled {
		return Trace("00-" + traceID + "-" + parentID + "-01")
	}
	return Trace("00-" + traceID + "-" + parentID + "-00")
}

func isHex(text string) bool { return strings.Trim(text, hexDigits) == "" }

func isTraceID(text string) bool { return isHex(text) && strings.Trim(text, "0") != "" }

// ID returns the 32 hexadecimal digits that name the whole trace; "" for none.
func (t Trace) ID() string {
	if t == "" {
		return ""
	}
	return string(t[3:35])
}
