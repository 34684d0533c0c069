package durablecmd

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/valuejson"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/units"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// A file of durable keys has one key in each line. An export has them between two marks, so that a missing end is noticed:
//
//	{"export":"begin"}
//	{"key":"anna","values":{"balance":95},"index":{"rich":[{"at":[95]}]},"alarm":"2030-01-31T12:00:00Z"}
//	{"export":"end","keys":1}

const (
	// BeginMark is the first line of an export.
	BeginMark = `{"export":"begin"}` + "\n"
	// EndMark is the format of its last line, which has the number of keys.
	EndMark = `{"export":"end","keys":%d}` + "\n"

	// maxLine holds the largest key, even if each of its bytes has become an escape of six.
	maxLine = 6*durablekeys.MaxSize + 1<<20

	lineExample = `write one key in each line, such as {"key":"anna","values":{"balance":95}}`
)

// LineOf returns the line of a key. Its values keep their spelling, unless that has line breaks. indexes are those of its group.
func LineOf(state *client.DurableState, indexes []string) []byte {
	line := valuejson.AppendString([]byte(`{"key":`), state.Key)
	if state.KeyBase64 != "" {
		line = valuejson.AppendString([]byte(`{"keyBase64":`), state.KeyBase64)
	}

	line = append(line, `,"values":{`...)
	for n, v := range state.Values {
		if n > 0 {
			line = append(line, ',')
		}

		value := []byte(v.JSON)
		if bytes.ContainsAny(value, "\r\n") {
			value = durablekeys.Shorten(value)
		}
		line = append(append(valuejson.AppendString(line, v.Name), ':'), value...)
	}

	line = appendIndex(append(line, '}'), state.Index, indexes)
	if state.AfterErasure != 0 {
		line = fmt.Appendf(line, `,"afterErasure":%d`, state.AfterErasure)
	}
	if state.Alarm != nil {
		line = valuejson.AppendString(append(line, `,"alarm":`...), alarmText(state.Alarm.At))
	}
	return append(line, "}\n"...)
}

// appendIndex appends the member index as a reply has it. It also names the indexes in which the key has no entries, so that
// an import removes later ones.
func appendIndex(line []byte, list []client.IndexEntry, indexes []string) []byte {
	byIndex := map[string][]string{}
	for _, e := range list {
		entry := `{"at":` + e.At
		if e.JSON != "" {
			entry += `,"body":` + e.JSON
		}
		byIndex[e.Index] = append(byIndex[e.Index], entry+"}")
	}
	for _, index := range indexes {
		if byIndex[index] == nil && len(byIndex) < durablekeys.MaxIndexEntries {
			byIndex[index] = nil
		}
	}
	if len(byIndex) == 0 {
		return line
	}

	var members []string
	for _, index := range slices.Sorted(maps.Keys(byIndex)) {
		members = append(members, fmt.Sprintf("%q:[%s]", index, strings.Join(byIndex[index], ",")))
	}
	return fmt.Appendf(line, `,"index":{%s}`, strings.Join(members, ","))
}

// repeatedKeyError marks the error for a key's second line. Its first line has already been passed on.
type repeatedKeyError struct{ error }

func (e repeatedKeyError) Unwrap() error { return e.error }

// ReadKeyFile passes the keys of a file to take. name is what errors call the file.
func ReadKeyFile(in io.Reader, name string, take func(*durablekeys.Whole) error) error {
	lines := textfile.NewReader(in, name, 0, maxLine)
	var f keyFile
	lineOfKey := map[string]int{}
	for {
		line, err := lines.ReadLine()
		if errors.Is(err, io.EOF) {
			return f.checkEnd(name)
		}
		if err != nil {
			return err
		}

		w, err := f.parse(bytes.Clone(bytes.TrimSpace(line)))
		if err != nil {
			return &textfile.Error{Name: name, Line: lines.Line(), Cause: err.Error()}
		}
		if w == nil {
			continue
		}

		if first, isRepeated := lineOfKey[w.Key]; isRepeated {
			cause := fmt.Sprintf("the key %.100q is also in line %d", w.Key, first)
			return repeatedKeyError{&textfile.Error{Name: name, Line: lines.Line(), Cause: cause, Remedy: "put all values of a key into one line"}}
		}
		lineOfKey[w.Key] = lines.Line()

		if err := take(w); err != nil {
			return err
		}
	}
}

// keyFile is what the lines so far have shown.
type keyFile struct {
	hasLines, isInExport bool
	keys                 int // since the last mark
}

func (f *keyFile) checkEnd(name string) error {
	if f.hasLines && !f.isInExport {
		return nil
	}
	return &textfile.Error{Name: name, Cause: "the input is truncated after " + format.Count(f.keys, "key"), Remedy: "export the keys again"}
}

// parse returns the key of a line; nil for a mark or an empty line.
func (f *keyFile) parse(line []byte) (*durablekeys.Whole, error) {
	if len(line) == 0 {
		return nil, nil
	}
	f.hasLines = true

	fields, err := fieldsOf(line)
	if err != nil {
		return nil, err
	}
	if fields["export"] != nil {
		return nil, f.mark(fields)
	}
	if fields["keys"] != nil {
		return nil, errUnknownField("keys")
	}

	f.keys++
	w := &durablekeys.Whole{}
	var keyErr, valuesErr, indexErr, alarmErr, erasureErr error
	w.Key, keyErr = keyOf(fields)
	w.Values, valuesErr = valuesOf(fields["values"])
	w.Indexes, w.Index, indexErr = indexEntriesOf(fields["index"])
	w.Alarm, alarmErr = alarmOf(fields["alarm"])
	w.AfterErasure, erasureErr = erasureOf(fields["afterErasure"])
	if err := cmp.Or(keyErr, valuesErr, indexErr, alarmErr, erasureErr); err != nil {
		return nil, err
	}
	if len(w.Index) > 0 && len(w.Values) == 0 {
		return nil, errors.New("the key has index entries but no values, and entries end with their key's last value")
	}
	if !w.Exists() {
		return nil, errors.New("the key has neither values nor an alarm; to delete it, use `paceline durable delete`")
	}
	return w, nil
}

// fieldsOf returns the fields of a line that are not null. It is stricter than encoding/json, which ignores unknown fields and lets the last of two win.
func fieldsOf(line []byte) (map[string][]byte, error) {
	if line[0] != '{' {
		return nil, fmt.Errorf("the line is not a JSON object; %s", lineExample)
	}
	if err := valuejson.CheckObject(line); err != nil {
		return nil, fmt.Errorf("the line is not valid JSON: %w; %s", err, lineExample)
	}

	fields := map[string][]byte{}
	for quoted, value := range valuejson.Members(line) {
		name := valuejson.Unquote(quoted)
		if !slices.Contains([]string{"key", "keyBase64", "values", "index", "alarm", "afterErasure", "export", "keys"}, name) {
			return nil, errUnknownField(name)
		}
		if fields[name] != nil {
			return nil, fmt.Errorf("the line has the field %q twice", name)
		}
		fields[name] = value
	}

	maps.DeleteFunc(fields, func(_ string, value []byte) bool { return valuejson.IsNull(value) })
	return fields, nil
}

func errUnknownField(name string) error {
	return fmt.Errorf("the field %.40q is unknown; %s", name, lineExample)
}

func (f *keyFile) mark(fields map[string][]byte) error {
	switch mark := string(fields["export"]); {
	case mark == `"begin"` && len(fields) == 1 && !f.isInExport:
		f.isInExport = true
	case mark != `"end"` || len(fields) != 2:
		return errors.New("the line is no mark of an export, or the export before it has no end; export the keys again")
	case string(fields["keys"]) != strconv.Itoa(f.keys):
		return fmt.Errorf("the input has %s, but the export had %.20s; to import a part of an export, remove its first and its last line", format.Count(f.keys, "key"), fields["keys"])
	default:
		f.isInExport = false
	}

	f.keys = 0
	return nil
}

func keyOf(fields map[string][]byte) (key string, err error) {
	text, encoded := fields["key"], fields["keyBase64"]
	switch {
	case (text == nil) == (encoded == nil):
		return "", fmt.Errorf("the line needs either key or keyBase64; %s", lineExample)
	case text != nil && (text[0] != '"' || durablekeys.HasUnpairedSurrogate(text)):
		return "", errors.New("the key must be a string of valid Unicode")
	case text != nil:
		key = valuejson.Unquote(text)
	default:
		var raw []byte
		if encoded[0] != '"' || json.Unmarshal(encoded, &raw) != nil {
			return "", fmt.Errorf("keyBase64 must be a string in base64, such as %q", base64.StdEncoding.EncodeToString([]byte("anna")))
		}
		key = string(raw)
	}
	return key, durablekeys.CheckKey(key)
}

// valuesOf returns the values that are not null, sorted by name.
func valuesOf(object []byte) (values []durablekeys.Value, err error) {
	if object == nil || valuejson.IsEmptyArray(object) {
		return nil, nil
	}
	if object[0] != '{' {
		return nil, fmt.Errorf("the values must be an object; %s", lineExample)
	}

	for name, value := range valuejson.Members(object) {
		if durablekeys.HasUnpairedSurrogate(name) {
			return nil, fmt.Errorf("the name %.64s is not valid Unicode", name)
		}
		values = append(values, durablekeys.Value{Name: valuejson.Unquote(name), JSON: value})
	}
	if err := valuejson.SortValues(values); err != nil { // which also refuses a null beside a value of its name
		return nil, err
	}

	values = slices.DeleteFunc(values, func(v durablekeys.Value) bool { return valuejson.IsNull(v.JSON) })
	for _, v := range values {
		if err := entries.CheckValue(v); err != nil {
			return nil, err
		}
	}
	return values, entries.CheckSize(len(values), sizeOf(values))
}

// indexEntriesOf returns the names in the field index, and its entries in the form in which they are stored.
func indexEntriesOf(object []byte) ([]string, []durablekeys.IndexEntry, error) {
	indexes, list, err := turnjson.ParseIndex(object)
	if err != nil {
		return nil, nil, err
	}

	change, err := entries.NewIndexChange(indexes, list)
	if err != nil {
		return nil, nil, err
	}
	return indexes, change.Entries(), nil
}

func erasureOf(value []byte) (id uint64, _ error) {
	if value != nil && json.Unmarshal(value, &id) != nil {
		return 0, errors.New("afterErasure must be the whole number that the export has written")
	}
	return id, nil
}

func alarmOf(value []byte) (at time.Time, err error) {
	if value == nil {
		return at, nil
	}

	isTime := false
	if value[0] == '"' { // a file has no time from which a delay could count
		at, isTime = units.ParseTime(valuejson.Unquote(value))
	}
	if !isTime {
		return at, errors.New(`the alarm must be a time with its zone, such as "2030-01-31T12:00:00Z"`)
	}
	if time.Until(at) > durablekeys.MaxDelay {
		return at, errors.New("the alarm must be within ten years")
	}
	return at, nil
}
