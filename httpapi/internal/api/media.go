package api

import "encoding/json"

// TypeJSONLines is the media type of a stream with one JSON object per line.
const TypeJSONLines = "application/x-ndjson"

// TypeEvents is the media type of server-sent events.
const TypeEvents = "text/event-stream"

// MediaCSV is the media type of load histories.
const MediaCSV = "text/csv"

// Octets is the media type of arbitrary bytes.
const Octets = "application/octet-stream"

// MustJSON encodes a value that cannot fail to be encoded: its types have
// neither floats nor functions nor cycles.
func MustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}

// MarkAsUserData sets the headers that keep a browser from running a user's bytes as one of our pages.
func MarkAsUserData(c *Call) {
	h := c.gin.Writer.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Security-Policy", "default-src 'none'; sandbox")
}
