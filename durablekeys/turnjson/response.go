package turnjson

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
)

// framingFields belong to a connection, and only Paceline may set them.
var framingFields = []string{"connection", "content-length", "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade"}

// statusAt is where the status begins in [Reply.Response].
const statusAt = len("HTTP/1.1 ")

// IsFailure reports whether a [Reply.Response] has a status of 500 or more.
func IsFailure(response []byte) bool { return len(response) > statusAt && response[statusAt] == '5' }

// IsSuccess reports whether a [Reply.Response] has a 2xx status.
func IsSuccess(response []byte) bool { return len(response) > statusAt && response[statusAt] == '2' }

// StatusOf returns the status of a [Reply.Response], or 0.
func StatusOf(response []byte) int {
	if len(response) < statusAt+3 {
		return 0
	}
	status, _ := strconv.Atoi(string(response[statusAt : statusAt+3])) // this package has written it
	return status
}

// The default Content-Type of a body in JSON, and of one in base64.
const jsonType, binaryType = "application/json", "application/octet-stream"

// replayField marks a response that comes from a receipt.
const replayField = "Idempotent-Replayed"

// AsReplay returns a stored response with the header that marks a replay. It replaces a program's header of that name.
func AsReplay(stored string) []byte {
	head, body, _ := strings.Cut(stored, "\r\n\r\n")
	statusLine, fields, _ := strings.Cut(head, "\r\n")

	b := append(make([]byte, 0, len(stored)+64), statusLine...)
	b = append(b, "\r\n"+replayField+": true\r\n"...)
	for line := range strings.SplitSeq(fields, "\r\n") {
		name, _, isField := strings.Cut(line, ":")
		if isField && !strings.EqualFold(name, replayField) {
			b = append(append(b, line...), "\r\n"...)
		}
	}
	return append(append(b, "\r\n"...), body...)
}

// readResponse makes the client's response, and reports whether the reply has set any part of it.
func (r *Reply) readResponse(o object, maxBody int) (isSet bool, err error) {
	status, err := o.integer("status", 599)
	if err != nil || (status != 0 && status < http.StatusOK) {
		return false, errors.New("status must be a number from 200 to 599")
	}
	r.Status, r.hasStatus = cmp.Or(status, http.StatusOK), status != 0

	body, contentType, err := bodyOf(o)
	hasNoBody := r.Status == http.StatusNoContent || r.Status == http.StatusNotModified
	switch {
	case err != nil:
		return false, err
	case len(body) > maxBody:
		return false, fmt.Errorf("the response has %d bytes; at most %d are allowed for a GET that opens no listener, and %d otherwise", len(body), durablekeys.MaxResponse, durablekeys.MaxStoredResponse)
	case hasNoBody && string(body) == "[]":
		body, contentType = nil, ""
	case hasNoBody && len(body) > 0:
		return false, fmt.Errorf("a response with status %d cannot have a body", r.Status)
	}

	r.body, r.bodyType = asFrame(body, contentType), contentType
	fields, err := fieldsOf(o["headers"])
	if err != nil {
		return false, err
	}
	isSet = status != 0 || len(fields) > 0 || (len(body) > 0 && string(body) != "[]")

	if contentType != "" && !slices.ContainsFunc(fields, func(f field) bool { return strings.EqualFold(f.name, "Content-Type") }) {
		fields = append(fields, field{"Content-Type", contentType})
	}
	if !hasNoBody {
		fields = append(fields, field{"Content-Length", strconv.Itoa(len(body))})
	}
	r.Response = encodeResponse(r.Status, fields, body)
	return isSet, nil
}

// bodyOf returns the body of the response, and its type unless the headers name one.
func bodyOf(o object) (body []byte, contentType string, err error) {
	text, textErr := o.text("text")
	raw, bytesErr := o.bytes("base64")
	if err := cmp.Or(textErr, bytesErr); err != nil {
		return nil, "", err
	}

	hasJSON := o["body"] != nil && !isUnset(o["body"])
	switch {
	case (text != "" && len(raw) > 0) || (hasJSON && (text != "" || len(raw) > 0)):
		return nil, "", errors.New("it has more than one of body, text and base64")
	case text != "":
		return []byte(text), "text/plain; charset=utf-8", nil
	case len(raw) > 0:
		return raw, binaryType, nil
	case o["body"] != nil:
		return o["body"], jsonType, nil
	}
	return nil, "", nil
}

// fieldsOf reads the headers of a reply. Each has a string, or a list of strings.
func fieldsOf(headers []byte) (fields []field, err error) {
	if headers == nil {
		return nil, nil
	}
	if headers[0] != '{' {
		return nil, errors.New("headers must be an object")
	}

	size := 0
	for quoted, value := range valuejson.Members(headers) {
		name := valuejson.Unquote(quoted)
		values, err := valuesOf(name, value)
		if err != nil {
			return nil, err
		}

		for _, v := range values {
			fields = append(fields, field{name, v})
			size += len(name) + len(v)
		}
		if len(fields) > durablekeys.MaxResponseFields || size > durablekeys.MaxResponseHeaders {
			return nil, fmt.Errorf("it has more than %d headers, or they take more than %d bytes", durablekeys.MaxResponseFields, durablekeys.MaxResponseHeaders)
		}
	}
	return fields, nil
}

func valuesOf(name string, value []byte) (values []string, err error) {
	switch {
	case !httpguts.ValidHeaderFieldName(name):
		return nil, fmt.Errorf("%.40q is not the name of a header", name)
	case slices.Contains(framingFields, strings.ToLower(name)):
		return nil, fmt.Errorf("it has the header %s, which only Paceline may set", name)
	case value[0] == '"':
		values = []string{valuejson.Unquote(value)}
	case json.Unmarshal(value, &values) != nil:
		return nil, fmt.Errorf("the header %.40s must be a string, or a list of strings", name)
	}

	if slices.ContainsFunc(values, func(v string) bool { return !httpguts.ValidHeaderFieldValue(v) }) {
		return nil, fmt.Errorf("the header %.40s has a line break or another control character", name)
	}
	return values, nil
}

func encodeResponse(status int, fields []field, body []byte) []byte {
	b := strconv.AppendInt(append(make([]byte, 0, 128+len(body)), "HTTP/1.1 "...), int64(status), 10)
	b = append(append(append(b, ' '), http.StatusText(status)...), "\r\n"...)
	for _, f := range fields {
		b = append(append(b, f.name...), ": "...)
		b = append(append(b, f.value...), "\r\n"...)
	}
	return append(append(b, "\r\n"...), body...)
}
