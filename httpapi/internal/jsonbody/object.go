package jsonbody

import (
	"bytes"
	"encoding/json"
)

// ObjectOf returns a copy of a value as a JSON object with exact numbers, or nil if it is not an object.
func ObjectOf(v any) (object map[string]any) {
	raw, _ := json.Marshal(v) // rows and decoded JSON can be encoded
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	_ = d.Decode(&object)
	return object
}
