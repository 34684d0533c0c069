package http1_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/routing/http1"
)

var tolerant = http1.Limits{TolerantResponses: true}

// normalized reads a response and writes it as a proxy would, with the fields that are not Hop.
func normalized(r *http1.Reader, method string) (out string, closes bool, err error) {
	var p http1.Response
	err = r.ReadResponse([]byte(method), &p)
	if err != nil {
		return "", false, err
	}

	b := fmt.Appendf(nil, "HTTP/1.1 %d %s\r\n", p.Status, p.Reason)
	for _, f := range p.Fields {
		if !f.Hop {
			b = http1.AppendField(b, f.Name, f.Value)
		}
	}
	if p.Status == 101 {
		b = fmt.Appendf(b, "Connection: upgrade\r\nUpgrade: %s\r\n", p.Upgrade)
	}

	var trailers []byte
	body, err := copied(r, p.Body, p.Length, http1.CopyOptions{Trailer: func(name, value []byte) bool {
		trailers = http1.AppendField(trailers, name, value)
		return true
	}})
	if err != nil {
		return "", false, err
	}
	if p.Body != http1.BodyChunked {
		return string(b) + "\r\n" + body, p.Close, nil
	}

	b = append(b, "Transfer-Encoding: chunked\r\n\r\n"...)
	if body != "" {
		b = fmt.Appendf(b, "%x\r\n%s\r\n", len(body), body)
	}
	return string(b) + "0\r\n" + string(trailers) + "\r\n", p.Close, nil
}

// checkTolerantResponse checks that a response means the same however it arrives, that tolerance changes
// nothing for a regular one, and that an irregular one ends its connection and is passed on as a regular one.
func checkTolerantResponse(t *testing.T, method, in string) {
	t.Helper()
	out, closes, err := normalized(reading(in, false, tolerant), method)
	single, singleCloses, singleErr := normalized(reading(in, true, tolerant), method)
	if out != single || closes != singleCloses || fmt.Sprint(err) != fmt.Sprint(singleErr) {
		t.Fatalf("byte by byte: %q, %v, %v\nat once: %q, %v, %v", single, singleCloses, singleErr, out, closes, err)
	}

	strict, strictCloses, strictErr := normalized(reading(in, false, http1.Limits{}), method)
	if strictErr == nil && (out != strict || (strictCloses && !closes)) {
		t.Fatalf("tolerant: %q, %v, %v\nstrict: %q, %v", out, closes, err, strict, strictCloses)
	}
	if err != nil {
		return
	}
	if strictErr != nil && !closes {
		t.Fatalf("the connection is reused after %q: %v", in, strictErr)
	}

	if out[len("HTTP/1.1 ")] > '5' { // the one irregularity that is passed on
		out = "HTTP/1.1 5" + out[len("HTTP/1.1 5"):]
	}
	roomy := http1.Limits{MaxHead: 1 << 20, MaxFields: 1 << 12, MaxTrailer: 16 << 10}
	r := reading(out, false, roomy)
	again, _, err := normalized(r, method)
	if err != nil || again != out || rest(r) != "" {
		t.Fatalf("%q became %q, which the strict parser reads as %q, %v", in, out, again, err)
	}
}

// checkTolerance runs a case of the corpus with tolerance for responses, which must not reach requests.
func checkTolerance(t *testing.T, kind, in string) {
	t.Helper()
	if kind == "response" {
		checkTolerantResponse(t, "GET", in)
		checkTolerantResponse(t, "HEAD", in)
		return
	}
	if kind == "chunked" {
		checkTolerantResponse(t, "GET", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"+in)
		in = "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n" + in
	}

	request := func(l http1.Limits, response string) string {
		r := reading(response+in, false, l)
		must(t, r.ReadResponse([]byte("GET"), new(http1.Response)))

		var q http1.Request
		err := r.ReadRequest(&q)
		if err != nil {
			return err.Error()
		}
		head := dumpRequest(&q)
		_, err = copied(r, q.Body, q.Length, http1.CopyOptions{})
		return fmt.Sprint(head, err)
	}
	got, want := request(tolerant, "HTTP/1.1 204 No\n\n"), request(http1.Limits{}, "HTTP/1.1 204 No\r\n\r\n")
	if got != want {
		t.Fatalf("with tolerance for responses, the request is\n%s\nand not\n%s", got, want)
	}
}

func TestTolerantResponses(t *testing.T) {
	const (
		ok      = "HTTP/1.1 200 OK\r\n"
		length  = "Content-Length: 2\r\n"
		chunked = ok + "Transfer-Encoding: chunked\r\n\r\n"
		chunks  = "2\r\nhi\r\n0\r\n\r\n"
	)
	for _, c := range []struct{ in, want string }{
		{"HTTP/1.1 204 No\r\n" + length + "\r\nhi", "HTTP/1.1 204 No\r\n\r\n"},
		{"HTTP/1.1 103 Hints\r\n" + length + "\r\n", "HTTP/1.1 103 Hints\r\n\r\n"},
		{"HTTP/1.0 101 Go\r\nUpgrade: x\r\n\r\n", "HTTP/1.1 101 Go\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n"},
		{ok + "Content-Length: 02, 2\r\n" + length + "\r\nhi", ok + length + "\r\nhi"},
		{ok + "Content-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n" + chunks, chunked + chunks},
		{ok + "Connection: content-length, a\nA: b\n" + length + "\nhi", ok + length + "\r\nhi"},
		{ok + "A: \x01b\x7fc\r\n" + length + "\r\nhi", ok + "A: b c\r\n" + length + "\r\nhi"},
		{chunked + "2 \nhi\n0\nHost: a\nA: b\n\n", chunked + "2\r\nhi\r\n0\r\nA: b\r\n\r\n"},

		{ok + length + "Content-Length: 3\r\n\r\nhi", "conflicting Content-Length"},
		{ok + "Content-Length: 2,\r\n\r\nhi", "invalid Content-Length"},
		{ok + "A: b\rContent-Length: 2\n\n", "bare CR"},
		{ok + "A: \x00\n\n", "NUL"},
		{ok + strings.Repeat("A: b\n", 129) + "\n", "too many headers"},
		{ok + "Connection: " + strings.Repeat("a,", 40) + "\n\n", "too many options"},
		{"HTTP/1.1 101 Go\nUpgrade: x\nUpgrade: y\n\n", "without an Upgrade"},
		{"HTTP/0.9 200 OK\n\n", "status line"},
		{chunked + "2;a\nhi\r\n0\r\n\r\n", "bare LF"},
		{chunked + "2 2\r\nhi\r\n0\r\n\r\n", "unexpected data"},
	} {
		got, _, err := normalized(reading(c.in, false, tolerant), "GET")
		if !strings.HasPrefix(c.want, "HTTP/") {
			wantError(t, err, 502, c.want)
		} else if got != c.want {
			t.Errorf("%q became %q, %v; want %q", c.in, got, err, c.want)
		}
		checkTolerantResponse(t, "GET", c.in)
	}
}

func TestIrregularInterimEndsTheConnection(t *testing.T) {
	const final = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"
	r := reading("HTTP/1.1 100 Continue\r\nContent-Length: 5\r\n\r\n"+final, false, tolerant)
	var p http1.Response
	must(t, r.ReadResponse([]byte("PUT"), &p))
	must(t, r.ReadResponse([]byte("PUT"), &p))
	if !p.Close {
		t.Error("the final response keeps the connection")
	}

	r.Reset(strings.NewReader(final))
	must(t, r.ReadResponse([]byte("PUT"), &p))
	if p.Close {
		t.Error("another connection is closed, too")
	}
}
