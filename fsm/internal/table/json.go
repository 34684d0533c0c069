package table

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// A row can hold invalid UTF-8, because some commands cut a text within a character. The digest covers the row's JSON,
// where each such byte is invalidByte, as in Go 1.26. Go 1.27 writes replacement itself, as both do for a valid U+FFFD.
const (
	invalidByte = `\ufffd`
	replacement = "\ufffd"
)

// marshalRow returns the JSON of a row as encoding/json of Go 1.26 writes it. That holds for invalid bytes in values of
// the plain type string, so Apply must not cut the key of a map, or a named string type, within a character.
func marshalRow(row any) (string, error) {
	var b strings.Builder // json.Marshal would copy the text once more
	if err := json.NewEncoder(&b).Encode(row); err != nil {
		return "", inOldWords(err)
	}

	text := strings.TrimSuffix(b.String(), "\n")
	if !strings.Contains(text, replacement) {
		return text, nil
	}

	raw, err := jsonv2.Marshal(row, json.DefaultOptionsV1(), jsonv2.WithMarshalers(jsonv2.MarshalToFunc(writeString)))
	return string(raw), err
}

// writeString writes a string that has invalid bytes, and leaves any other to the encoder.
func writeString(out *jsontext.Encoder, s string) error {
	if utf8.ValidString(s) {
		return errors.ErrUnsupported
	}

	literal := []byte{'"'}
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && size == 1 {
			literal = append(literal, invalidByte...)
		} else {
			quoted, _ := json.Marshal(s[:size]) // a string always encodes
			literal = append(literal, quoted[1:len(quoted)-1]...)
		}
		s = s[size:]
	}
	return out.WriteValue(append(literal, '"'))
}

// inOldWords words the error for a time that JSON cannot hold as Go 1.26 does. It becomes a row of the quarantine.
func inOldWords(err error) error {
	failed, is := errors.AsType[*json.MarshalerError](err)
	if !is || failed.Type != reflect.TypeFor[*time.Time]() {
		return err
	}
	return fmt.Errorf("json: error calling MarshalJSON for type time.Time: Time.MarshalJSON: %w", failed.Err)
}

// unmarshalExactly decodes what marshalRow wrote into a row that has the same JSON, and so the same hash.
// An invalid byte comes back as 0xff, since the JSON does not say which one it was.
func unmarshalExactly(raw []byte, row any) error {
	if !bytes.Contains(raw, []byte(invalidByte)) {
		return jsonv2.Unmarshal(raw, row)
	}
	return jsonv2.Unmarshal(raw, row, jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(readString)))
}

// readString reads a string as a literal of Go, which has every escape that marshalRow writes, and can hold any byte.
func readString(in *jsontext.Decoder, s *string) error {
	if in.PeekKind() != jsontext.KindString {
		return errors.ErrUnsupported
	}

	literal, err := in.ReadValue()
	if err != nil {
		return err
	}

	// The first pair skips an escaped backslash, which begins no escape.
	*s, err = strconv.Unquote(strings.NewReplacer(`\\`, `\\`, invalidByte, `\xff`).Replace(string(literal)))
	return err
}
