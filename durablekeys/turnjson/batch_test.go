package turnjson_test

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
)

func TestNoBodyForgesALineOfABatch(t *testing.T) {
	for _, body := range []string{
		"[\n1 \n]", "[\r1 \r]", "\r\n{\r\n\r\n\"a\": \"\\n\"}\n\n",
		"{}\n1 {\"kind\":\"message\"}\n", "\"\n1 {}\n\"",
	} {
		contentType := "Content-Type: text/plain" // with that of JSON, an invalid body is refused
		if json.Valid([]byte(body)) {
			contentType = asJSON
		}
		turn := turnjson.Encode("id", "a\nb", time.Unix(1, 0), mustRequest(t, "POST /", body, contentType).Fields(), &entries.View{})
		before := bytes.Clone(turn)

		batch := turnjson.AppendBatchLine([]byte("0 {}\n"), 12, turn)
		line, hasLabel := bytes.CutPrefix(batch, []byte("0 {}\n12 "))
		if !hasLabel || bytes.IndexAny(line, "\r\n") != len(line)-1 {
			t.Errorf("with the body %q, the batch is %q", body, batch)
		}

		var alone, batched any
		if json.Unmarshal(turn, &alone) != nil || json.Unmarshal(line, &batched) != nil || !reflect.DeepEqual(alone, batched) {
			t.Errorf("the turn %q has become %q", turn, line)
		}
		if !bytes.Equal(turn, before) {
			t.Errorf("a repeat would get %q instead of %q", turn, before)
		}
	}
}

func TestALineOfABatchsResponse(t *testing.T) {
	for line, want := range map[string]string{
		`2 {"a": 1}`: `{"a": 1}`, "2 {}\r\n": "{}", "\uFEFF2 {}\n": "{}", "2 failed\n": "",
	} {
		label, reply, isValid := turnjson.ParseBatchLine([]byte(line), 3)
		if !isValid || label != 2 || string(reply) != want || (reply == nil) != (want == "") {
			t.Errorf("%q has the label %d and the reply %q; it is valid: %t", line, label, reply, isValid)
		}
	}

	for _, line := range []string{"", "2", "2 ", "{}", " {}", "3 {}", "-1 {}", "x {}", "2{}", "2 {", "2 {} {}", "2 fail", "2 failed 1", "99999999999999999999 {}"} {
		if _, _, isValid := turnjson.ParseBatchLine([]byte(line), 3); isValid {
			t.Errorf("%q is valid", line)
		}
	}
}
