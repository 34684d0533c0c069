package backuptarget_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/pacelinehq/paceline/backup/backuptarget"
	"github.com/pacelinehq/paceline/fsm"
)

// exchange is a request at the faulty proxy.
type exchange struct {
	w       http.ResponseWriter
	r       *http.Request
	storage http.Handler
	// count is the number of the request among those of its step, from 1. elapsed is the time since the first.
	count   int
	elapsed time.Duration
}

// fault handles the requests of one step.
type fault func(x exchange)

func (x exchange) pass() { x.storage.ServeHTTP(x.w, x.r) }

// forward returns the storage's response, whose header it has copied.
func (x exchange) forward() *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	x.storage.ServeHTTP(response, x.r)
	maps.Copy(x.w.Header(), response.Header())
	return response
}

// send passes on some bytes of the storage's response, and reports whether those were all.
func (x exchange) send(limit int) bool {
	response := x.forward()
	x.w.WriteHeader(response.Code)
	_, _ = x.w.Write(response.Body.Next(limit))
	_ = http.NewResponseController(x.w).Flush()
	return response.Body.Len() == 0
}

func responds(status int, code string) fault {
	return func(x exchange) {
		_, _ = io.Copy(io.Discard, x.r.Body)
		x.w.WriteHeader(status)
		_, _ = fmt.Fprintf(x.w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
	}
}

func first(count int, f fault) fault {
	return func(x exchange) {
		if x.count > count {
			x.pass()
			return
		}
		f(x)
	}
}

func during(d time.Duration, f fault) fault {
	return func(x exchange) {
		if x.elapsed >= d {
			x.pass()
			return
		}
		f(x)
	}
}

func drops(x exchange) {
	if !x.send(30_000) {
		panic(http.ErrAbortHandler)
	}
}

func stalls(x exchange) {
	if !x.send(30_000) {
		<-x.r.Context().Done()
	}
}

func isSilent(exchange) { <-time.After(time.Hour) }

func losesResponse(x exchange) {
	x.forward()
	panic(http.ErrAbortHandler)
}

func corrupts(x exchange) {
	body := x.forward().Body.Bytes()
	body[7] ^= 1
	_, _ = x.w.Write(body)
}

func trickles(x exchange) {
	for chunk := range slices.Chunk(x.forward().Body.Bytes(), 5000) {
		_, _ = x.w.Write(chunk)
		_ = http.NewResponseController(x.w).Flush()
		<-time.After(50 * time.Second)
	}
}

func acceptsSlowly(x exchange) {
	var body bytes.Buffer
	for err := error(nil); err == nil; <-time.After(4 * time.Second) {
		_, err = io.CopyN(&body, x.r.Body, 4000)
	}
	x.r.Body = io.NopCloser(&body)
	x.pass()
}

func ignoresRanges(x exchange) {
	x.r.Header.Del("Range")
	first(1, drops)(x)
}

func endsEarlyWithoutLength(x exchange) {
	body := x.forward().Body
	x.w.Header().Del("Content-Length")
	_, _ = x.w.Write(body.Next(30_000))
}

func hasShorterObject(x exchange) {
	body := x.forward().Body
	x.w.Header().Set("Content-Length", "30000")
	_, _ = x.w.Write(body.Next(30_000))
}

func stepOf(r *http.Request) string {
	query := r.URL.Query()
	step := r.Method
	switch {
	case query.Has("uploads"):
		step += " uploads"
	case query.Has("uploadId"):
		step += " upload"
	case query.Has("list-type"):
		step += " objects"
	}
	return map[string]string{
		"POST uploads": "start", "PUT upload": "part", "POST upload": "complete", "DELETE upload": "abort", "GET uploads": "unfinished",
		"GET": "read", "HEAD": "look", "GET objects": "list", "DELETE": "delete",
	}[step]
}

// pipes is a listener whose connections work in virtual time.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if conn, isOpen := <-p; isOpen {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) Close() error { close(p); return nil }
func (pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (p pipes) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	p <- server
	return client, nil
}

type faults map[string]fault

// faultyStorage is gofakes3 with a bucket that keeps versions, behind a proxy.
type faultyStorage struct {
	*backuptarget.Bucket
	backend *s3mem.Backend

	mu     sync.Mutex
	counts map[string]int
	began  map[string]time.Time
}

func newFaultyStorage(t *testing.T, isUploadOnly bool, byStep faults) *faultyStorage {
	s := &faultyStorage{backend: s3mem.New(), counts: map[string]int{}, began: map[string]time.Time{}}
	must(t, s.backend.CreateBucket("backups"))
	must(t, s.backend.SetVersioningConfiguration("backups", gofakes3.VersioningConfiguration{Status: gofakes3.VersioningEnabled}))
	storage := gofakes3.New(s.backend).Server()

	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		step := stepOf(r)
		s.mu.Lock()
		s.counts[step]++
		s.began[step] = cmp.Or(s.began[step], time.Now())
		x := exchange{w: w, r: r, storage: storage, count: s.counts[step], elapsed: time.Since(s.began[step])}
		s.mu.Unlock()

		if f := byStep[step]; f != nil {
			f(x)
			return
		}
		x.pass()
	})}

	listener := make(pipes)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() {
		_ = server.Close()
		<-time.After(2 * time.Hour) // for silent handlers
	})

	var err error
	bucket := fsm.BackupBucket{Endpoint: "http://127.0.0.1:1", Bucket: "backups", Region: "r", AccessKeyID: "id", UploadOnly: isUploadOnly}
	s.Bucket, err = backuptarget.NewBucketWithDialer(bucket, "secret", listener.dial)
	must(t, err)
	return s
}

func (s *faultyStorage) requests(step string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts[step]
}

func TestUnreliableStorage(t *testing.T) {
	unavailable, denied := responds(503, "SlowDown"), responds(403, "AccessDenied")
	uploadingKey := faults{"read": denied, "look": denied, "list": denied, "delete": denied, "unfinished": denied}

	for name, c := range map[string]struct {
		faults       faults
		isUploadOnly bool
		// outcome is how "verified", "unverified: WHY" or "failed: WHY" begins.
		outcome string
		isGone  bool
		// requests is the most that some steps may take.
		requests map[string]int
	}{
		"drops the read-back once":        {faults: faults{"read": first(1, drops)}, outcome: "verified"},
		"drops every read-back":           {faults: faults{"read": drops}, outcome: "verified", requests: map[string]int{"read": 4}},
		"stalls in every read-back":       {faults: faults{"read": stalls}, outcome: "verified", requests: map[string]int{"read": 4}},
		"ends responses without a length": {faults: faults{"read": endsEarlyWithoutLength}, outcome: "verified"},
		"ignores ranges":                  {faults: faults{"read": ignoresRanges}, outcome: "verified"},
		"sends slowly":                    {faults: faults{"read": trickles}, outcome: "verified", requests: map[string]int{"read": 1}},
		"accepts slowly":                  {faults: faults{"part": acceptsSlowly}, outcome: "verified", requests: map[string]int{"part": 1}},
		"shows the object late":           {faults: faults{"read": during(time.Minute, responds(404, "NoSuchKey"))}, outcome: "verified"},
		"never shows the object":          {faults: faults{"read": responds(404, "NoSuchKey")}, outcome: "failed: reading the backup back"},
		"cannot be read":                  {faults: faults{"read": unavailable}, outcome: "unverified: reading the backup back: still failing after 5m"},
		"never responds to a read":        {faults: faults{"read": isSilent}, outcome: "unverified: reading the backup back: still failing"},

		"damages one read-back": {faults: faults{"read": first(1, corrupts)}, outcome: "verified"},
		"has other bytes":       {faults: faults{"read": corrupts}, outcome: "failed: differs", isGone: true},
		"has fewer bytes":       {faults: faults{"read": hasShorterObject}, outcome: "failed: differs", isGone: true},

		"loses the response to the completion": {faults: faults{"complete": first(1, losesResponse)}, outcome: "verified"},
		"loses it, and shows the object late": {
			faults: faults{"complete": first(1, losesResponse), "look": during(time.Minute, responds(404, "NoSuchKey"))}, outcome: "verified",
		},
		"loses it, and cannot be asked":      {faults: faults{"complete": first(1, losesResponse), "look": unavailable}, outcome: "failed: completing"},
		"has lost the upload":                {faults: faults{"complete": responds(404, "NoSuchUpload")}, outcome: "failed: completing", isGone: true},
		"fails a completion with status 200": {faults: faults{"complete": first(3, responds(200, "InternalError"))}, outcome: "verified"},

		"responds 503 at each step": {outcome: "verified", faults: faults{
			"start": during(8*time.Second, unavailable), "part": during(4*time.Minute, unavailable),
			"complete": during(4*time.Minute, unavailable), "read": during(4*time.Minute, unavailable),
		}},
		"does not accept a part for a while": {faults: faults{"part": first(3, isSilent)}, outcome: "verified"},
		"receives a damaged part":            {faults: faults{"part": first(3, responds(400, "BadDigest"))}, outcome: "verified"},
		"stays down":                         {faults: faults{"part": unavailable}, outcome: "failed: uploading part 1: still failing after 5m", isGone: true},
		"is down from the start":             {faults: faults{"start": unavailable}, outcome: "failed: starting the upload to bucket backups: still failing after 15s", isGone: true},
		"refuses a part":                     {faults: faults{"part": denied}, outcome: "failed: uploading", isGone: true, requests: map[string]int{"part": 1}},

		"has a key that cannot read": {faults: uploadingKey, outcome: "unverified: reading the backup back: AccessDenied", requests: map[string]int{"read": 1}},
		"is told so": {
			faults: uploadingKey, isUploadOnly: true, outcome: "unverified: the key may only upload", requests: map[string]int{"read": 0, "unfinished": 0},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newFaultyStorage(t, c.isUploadOnly, c.faults)
				if outcome := s.backUp(t.Context()); !strings.HasPrefix(outcome, c.outcome) {
					t.Errorf("got %q, want %q", outcome, c.outcome)
				}
				if _, err := s.backend.HeadObject("backups", "file"); (err != nil) != c.isGone {
					t.Errorf("the object: %v", err)
				}
				for step, most := range c.requests {
					if got := s.requests(step); got > most {
						t.Errorf("%d requests to %s", got, step)
					}
				}
			})
		})
	}
}

// backUp stores 100 kB as a schedule does, and describes the outcome.
func (s *faultyStorage) backUp(ctx context.Context) string {
	data := make([]byte, 100_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)

	_ = s.DeleteUnfinished(ctx, "file")
	unverified, err := s.Put(ctx, "file", writing(data, nil), func(r io.Reader) error {
		if read, _ := io.ReadAll(r); !bytes.Equal(read, data) {
			return errors.New("differs")
		}
		return nil
	})

	switch {
	case err != nil:
		return "failed: " + err.Error()
	case unverified != "":
		return "unverified: " + unverified
	}
	return "verified"
}

func TestAnInterruptedReadBackDeletesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFaultyStorage(t, false, faults{"read": stalls})
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()

		if outcome := s.backUp(ctx); !strings.HasPrefix(outcome, "failed") {
			t.Error(outcome)
		}
		expectFiles(t, s, "", "file")
	})
}

func TestRetentionOutlastsAnOutageAndLeavesVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outage := during(4*time.Minute, responds(503, "SlowDown"))
		s := newFaultyStorage(t, false, faults{"list": outage, "delete": outage})
		s.backUp(t.Context())

		expectFiles(t, s, "", "file")
		must(t, s.Delete(t.Context(), "file"))
		expectFiles(t, s, "")

		versions, err := s.backend.ListBucketVersions("backups", nil, nil)
		must(t, err)
		if len(versions.Versions) != 2 {
			t.Errorf("want the object and a delete marker, got %+v", versions.Versions)
		}
	})
}
