package backuptarget_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/pacelinehq/paceline/backup/backuptarget"
	"github.com/pacelinehq/paceline/fsm"
)

type target interface {
	Put(ctx context.Context, name string, write func(io.Writer) error, verify func(io.Reader) error) (unverified string, err error)
	List(ctx context.Context, prefix string) ([]string, error)
	Delete(ctx context.Context, name string) error
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newBucket returns a folder in a local S3 server. intercept sees each request first, and returns true if it has responded.
func newBucket(t *testing.T, intercept func(http.ResponseWriter, *http.Request) bool) *backuptarget.Bucket {
	backend := s3mem.New()
	must(t, backend.CreateBucket("backups"))
	s3 := gofakes3.New(backend).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if intercept == nil || !intercept(w, r) {
			s3.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)

	b, err := backuptarget.NewBucket(fsm.BackupBucket{Endpoint: server.URL, Bucket: "backups", Prefix: "a/b", AccessKeyID: "configured"}, "secret")
	must(t, err)
	return b
}

func eachTarget(t *testing.T, test func(*testing.T, target)) {
	t.Run("bucket", func(t *testing.T) { test(t, newBucket(t, nil)) })
	t.Run("directory", func(t *testing.T) {
		dir, err := backuptarget.NewDir(t.TempDir(), "a/b")
		must(t, err)
		test(t, dir)
	})
}

func expectFiles(t *testing.T, to target, prefix string, want ...string) {
	t.Helper()
	got, err := to.List(t.Context(), prefix)
	must(t, err)
	if !slices.Equal(got, want) {
		t.Errorf("the files are %q, want %q", got, want)
	}
}

func writing(data []byte, then error) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return errors.Join(err, then)
	}
}

// put expects that a stored file could be read back.
func put(t *testing.T, to target, name string, write func(io.Writer) error, verify func(io.Reader) error) error {
	t.Helper()
	unverified, err := to.Put(t.Context(), name, write, verify)
	if unverified != "" {
		t.Errorf("%s is unverified: %s", name, unverified)
	}
	return err
}

func accept(io.Reader) error { return nil }

func TestFilesComeBackWhole(t *testing.T) {
	data := make([]byte, 16<<20+3) // more than a part
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)

	eachTarget(t, func(t *testing.T, to target) {
		write := func(w io.Writer) error {
			defer expectFiles(t, to, "own")
			return writing(data, nil)(w)
		}
		var read []byte
		must(t, put(t, to, "own_1", write, func(r io.Reader) (err error) {
			read, err = io.ReadAll(r)
			return err
		}))
		if !bytes.Equal(read, data) {
			t.Errorf("%d other bytes came back", len(read))
		}

		must(t, put(t, to, "other_1", writing(data[:1], nil), accept))
		expectFiles(t, to, "own", "own_1")
		must(t, to.Delete(t.Context(), "own_1"))
		expectFiles(t, to, "o", "other_1")
	})
}

func TestFailedBackupLeavesNoFile(t *testing.T) {
	eachTarget(t, func(t *testing.T, to target) {
		for name, err := range map[string]error{
			"cut off":  put(t, to, "a", writing([]byte("half"), io.ErrUnexpectedEOF), accept),
			"rejected": put(t, to, "b", writing([]byte("all"), nil), func(io.Reader) error { return io.ErrUnexpectedEOF }),
		} {
			if !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("%s: %v", name, err)
			}
		}
		expectFiles(t, to, "")
	})
}

func TestBucketUsesOnlyItsOwnKey(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "ambient")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "ambient")
	b := newBucket(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if got := r.Header.Get("Authorization"); !strings.Contains(got, "Credential=configured/") {
			t.Errorf("%s %s is signed with %q", r.Method, r.URL, got)
		}
		return false
	})
	must(t, put(t, b, "a", writing([]byte("all"), nil), accept))
}

func TestInterruptedUploadsAreAborted(t *testing.T) {
	var isDenied atomic.Bool
	var aborted atomic.Int32
	b := newBucket(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodDelete && isDenied.Load() {
			w.WriteHeader(http.StatusForbidden)
			return true
		}
		if r.Method == http.MethodDelete {
			aborted.Add(1)
		}
		return false
	})

	isDenied.Store(true)
	for _, name := range []string{"own_1", "other_1"} {
		if put(t, b, name, writing(nil, io.ErrClosedPipe), accept) == nil {
			t.Fatal("the upload has succeeded")
		}
	}

	isDenied.Store(false)
	must(t, b.DeleteUnfinished(t.Context(), "own_"))
	if aborted.Load() != 1 {
		t.Errorf("%d uploads were aborted", aborted.Load())
	}
}

func TestDirectoryStaysInsideItsBase(t *testing.T) {
	base, outside := t.TempDir(), t.TempDir()
	must(t, os.Symlink(outside, filepath.Join(base, "link")))

	for _, c := range [][2]string{{"", outside}, {base, outside}, {base, base + "-sibling"}, {base, "link"}, {filepath.Join(outside, "unmounted"), "a"}} {
		dir, err := backuptarget.NewDir(c[0], c[1])
		if err == nil {
			err = put(t, dir, "a", writing([]byte("all"), nil), accept)
		}
		if entries, _ := os.ReadDir(outside); err == nil || len(entries) > 0 {
			t.Errorf("%q: %v, and %d files outside", c, err, len(entries))
		}
	}
}

func TestOnlyOwnPartialFilesAreDeleted(t *testing.T) {
	base := t.TempDir()
	for _, name := range []string{"own_1.partial", "own_2", "other_1.partial"} {
		must(t, os.WriteFile(filepath.Join(base, name), nil, 0o600))
	}

	dir, err := backuptarget.NewDir(base, base)
	must(t, err)
	must(t, dir.DeleteUnfinished(t.Context(), "own_"))

	left, _ := filepath.Glob(filepath.Join(base, "*"))
	if want := []string{dir.Location("other_1.partial"), dir.Location("own_2")}; !slices.Equal(left, want) {
		t.Errorf("%q are left", left)
	}
}

func TestAFileThatCannotBeReadBackIsKept(t *testing.T) {
	dir, err := backuptarget.NewDir(t.TempDir(), "a")
	must(t, err)

	unverified, err := dir.Put(t.Context(), "file", writing([]byte("all"), nil), func(r io.Reader) error {
		backuptarget.BreakReadBack(r)
		_, err := io.ReadAll(r)
		return err
	})
	if err != nil || !strings.Contains(unverified, "input/output error") {
		t.Errorf("got %q, %v", unverified, err)
	}
	expectFiles(t, dir, "", "file")
}

func TestOnlyASilentFileSystemHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, err := backuptarget.NewDir(t.TempDir(), "a")
		must(t, err)
		causes := make(chan error, 10)
		dir.OnHang(func(cause error) { causes <- cause })

		slowSource := func(w io.Writer) error {
			<-time.After(time.Hour)
			_, err := w.Write([]byte("all"))
			<-time.After(time.Hour)
			return err
		}
		readsEvery := func(pause time.Duration) func(io.Reader) error {
			return func(r io.Reader) error {
				for range 3 {
					<-time.After(pause)
					_, _ = r.Read(make([]byte, 1))
				}
				return nil
			}
		}

		must(t, put(t, dir, "slow", slowSource, readsEvery(4*time.Minute)))
		<-time.After(time.Hour)
		if len(causes) > 0 {
			t.Fatal(<-causes)
		}

		must(t, put(t, dir, "hanging", slowSource, readsEvery(6*time.Minute)))
		if len(causes) == 0 {
			t.Error("no hang was reported")
		}
	})
}
