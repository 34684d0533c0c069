package turnjson

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// A batch has a line for each turn: a label, a space and the turn. Each line of its response has a label, a space, and the
// reply or the word "failed". docs/reference/turns.md has the protocol.

// BatchType is the Content-Type of a batch.
const BatchType = "text/x-paceline-batch"

// AppendBatchLine appends a turn to a batch. Valid JSON has line breaks only between its tokens, so they become spaces.
func AppendBatchLine(batch []byte, label int, turn []byte) []byte {
	batch = append(strconv.AppendInt(batch, int64(label), 10), ' ')
	batch = append(batch, turn...)

	added := batch[len(batch)-len(turn):]
	for _, lineBreak := range []byte("\r\n") {
		for rest := added; bytes.IndexByte(rest, lineBreak) >= 0; {
			rest = rest[bytes.IndexByte(rest, lineBreak):]
			rest[0] = ' '
		}
	}
	return append(batch, '\n')
}

// ParseBatchLine reads a line of the response to a batch of some size. The reply points into it, and is nil for a turn whose
// handler has failed.
func ParseBatchLine(line []byte, size int) (label int, reply []byte, isValid bool) {
	number, reply, _ := bytes.Cut(bytes.TrimSpace(withoutMark(line)), []byte(" "))
	label, err := strconv.Atoi(string(number))
	switch {
	case err != nil || label < 0 || label >= size:
		return 0, nil, false
	case string(reply) == "failed":
		return label, nil, true
	}
	return label, reply, json.Valid(reply)
}
