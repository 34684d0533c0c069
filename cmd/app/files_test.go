//go:build unix

package app_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
)

// fileWriter is a command that writes to a path that its user names.
type fileWriter struct {
	name, command string
	// path is the file that it writes, and mark a part of what it writes there.
	path, mark string
	// writesOver names the occupants that it accepts at the path, besides nothing. It must refuse all others.
	writesOver string
	// exitOK is the exit code after writing, and exitRefused the one after a refusal.
	exitOK, exitRefused int
}

const (
	backtest = "backtest -f load.csv --scale-on requests=100 "
	ordinary = "empty, text, link to text, dangling link"
	reports  = ordinary + ", pipe, device"
)

var fileWriters = []fileWriter{
	{"keygen", "keygen out", "out", "plk1-", "", exit.OK, exit.Conflict},
	{"recovery key", "cluster recovery-key out", "out", "plr1-", "", exit.OK, exit.Usage},
	{"export", "export .", "web.yaml", "kind: group", "", exit.OK, exit.Usage},
	{"backup", "backup save out", "out", "fresh", "empty, backup, link to backup, dangling link", exit.OK, exit.Usage},
	{"incomplete backup", "backup save earlier.backup --exclude " + failingPart, "earlier.backup.incomplete", "fresh",
		"empty, backup, link to backup, dangling link", exit.Error, exit.Error},
	{"snapshot", "cluster snapshot save out", "out", "fresh", ordinary + ", snapshot", exit.OK, exit.Usage},
	{"login", "login URL --token secret", "login.json", `"token":"secret"`, ordinary + ", unreadable", exit.OK, exit.Usage},
	{"svg", backtest + "--svg out", "out", "<svg", reports, exit.OK, exit.Usage},
	{"html", backtest + "--html out", "out", "<svg", reports, exit.OK, exit.Usage},
}

// occupants make each kind of file that can be at a path.
func occupants(t *testing.T) map[string]func(t *testing.T, path string) {
	const privateKey = "-----BEGIN EC PRIVATE KEY-----\nAAAA\n-----END EC PRIVATE KEY-----\n"
	key := peer.NewSecret()
	var snapshot bytes.Buffer
	must(t, fsm.NewState().WriteSnapshot(&snapshot))

	file := func(content string) func(*testing.T, string) {
		return func(t *testing.T, path string) { must(t, os.WriteFile(path, []byte(content), 0o600)) }
	}
	linkTo := func(create func(*testing.T, string)) func(*testing.T, string) {
		return func(t *testing.T, path string) {
			create(t, "target")
			must(t, os.Symlink("target", path))
		}
	}

	return map[string]func(*testing.T, string){
		"nothing": func(*testing.T, string) {},
		"empty":   file(""),
		"text":    file("keys begin with plk1- or plr1-\n"),

		"cluster key":           file(key.Text() + "\n"),
		"node's keys":           file(`{"own":"` + key.Text() + `"}`),
		"recovery key":          file(key.RecoveryText() + "\n"),
		"annotated key, cut":    file("# production\r\n" + key.RecoveryText()[:50]),
		"key in UTF-16":         file("\xff\xfe" + strings.Join(strings.Split(key.RecoveryText(), ""), "\x00") + "\x00"),
		"key in bare UTF-16":    file(strings.Join(strings.Split(key.RecoveryText(), ""), "\x00") + "\x00"),
		"TLS key after a chain": file(strings.Repeat("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", 200) + privateKey),
		"age key":               file("# created\nAGE-SECRET-KEY-1AAAA\n"),
		"backup":                file(archive.Header + "old"),
		"snapshot":              file(snapshot.String() + privateKey),

		"link to text":   linkTo(file("notes")),
		"link to key":    linkTo(file(key.Text())),
		"link to backup": linkTo(file(archive.Header + "old")),
		"dangling link":  linkTo(func(*testing.T, string) {}),

		"device":    makeNullDevice,
		"directory": func(t *testing.T, path string) { must(t, os.Mkdir(path, 0o700)) },
		"pipe":      func(t *testing.T, path string) { must(t, syscall.Mkfifo(path, 0o600)) },
		"socket": func(t *testing.T, path string) {
			l, err := net.Listen("unix", path)
			must(t, err)
			t.Cleanup(func() { _ = l.Close() })
		},
		"unreadable": func(t *testing.T, path string) {
			if os.Geteuid() == 0 {
				t.Skip("root reads every file")
			}
			must(t, os.WriteFile(path, []byte("secret"), 0o200))
		},
	}
}

// makeNullDevice gives root a device of its own, because a bug could replace the system's. Others get a link to that one.
func makeNullDevice(t *testing.T, path string) {
	if os.Geteuid() != 0 {
		must(t, os.Symlink(os.DevNull, path))
		return
	}

	var null syscall.Stat_t
	must(t, syscall.Stat(os.DevNull, &null))
	if syscall.Mknod(path, syscall.S_IFCHR|0o600, int(null.Rdev)) != nil || os.WriteFile(path, nil, 0) != nil {
		t.Skip("the temporary directory cannot hold devices")
	}
}

func TestCommandsSpareExistingFiles(t *testing.T) {
	node := fakeNode(t, func() {})

	for _, w := range fileWriters {
		run := commandLine(node)
		for name, occupy := range occupants(t) {
			t.Run(w.name+" over "+name, func(t *testing.T) {
				enterWorkDir(t)
				occupy(t, w.path)
				before := contents(t)
				written := func() string { return readFile(t, w.path) }
				if name == "pipe" {
					written = readPipe(t, w.path)
				}

				code, out := run(w.command)

				after := contents(t)
				if name != "nothing" && !slices.Contains(strings.Split(w.writesOver, ", "), name) {
					want := w.exitRefused
					if name == "socket" && w.writesOver == reports {
						want = exit.Error // the system refuses to open it
					}
					wantExit(t, code, want, out)
					wantSame(t, before, after, keptFile(out))
					return
				}

				wantExit(t, code, w.exitOK, out)
				if name != "device" && !strings.Contains(written(), w.mark) {
					t.Errorf("%s lacks %q", w.path, w.mark)
				}

				isReport := w.writesOver == reports
				switch {
				case name == "pipe", name == "device":
					wantSame(t, before, after, "")
				case isReport && strings.Contains(name, "link"):
					wantSame(t, before, after, "target")
				default:
					wantSame(t, before, after, w.path)
				}
				if !isReport && !strings.HasPrefix(after[w.path], "-rw------- ") {
					t.Errorf("others can read the file: %.10s", after[w.path])
				}
			})
		}
	}
}

// A path is checked again when the work is done. What cannot be made again is kept under another name.
func TestKeyThatAppearsDuringTheRequestIsSpared(t *testing.T) {
	key := peer.NewSecret().RecoveryText()
	run := commandLine(fakeNode(t, func() { _ = os.WriteFile("out", []byte(key), 0o600) }))

	for command, keeps := range map[string]string{"backup save out": "", "cluster snapshot save out": "", "cluster recovery-key out": "plr1-"} {
		t.Run(command, func(t *testing.T) {
			enterWorkDir(t)
			before := contents(t)

			code, out := run(command)

			if code == exit.OK || readFile(t, "out") != key {
				t.Fatalf("exit code %d, and the file has %q: %s", code, readFile(t, "out"), out)
			}
			if keeps != "" && !strings.HasPrefix(readFile(t, keptFile(out)), keeps) {
				t.Errorf("the new key is lost: %s", out)
			}
			must(t, os.Remove("out"))
			wantSame(t, before, contents(t), keptFile(out))
		})
	}
}

func TestFailedRequestLeavesNoFile(t *testing.T) {
	node := httptest.NewServer(http.NotFoundHandler())
	defer node.Close()
	run := commandLine(node.URL)

	for _, command := range []string{"backup save earlier.backup", "cluster snapshot save out", "cluster recovery-key out"} {
		enterWorkDir(t)
		before := contents(t)

		if code, _ := run(command); code == exit.OK {
			t.Errorf("%s succeeded", command)
		}
		wantSame(t, before, contents(t), "")
	}
}

// Scripts depend on these exit codes of the releases.
func TestExitCodeOfAMissingDirectory(t *testing.T) {
	node := fakeNode(t, func() {})

	for command, want := range map[string]int{
		backtest + "--svg missing/out":      exit.Error,
		"backup save missing/out":           exit.Usage,
		"cluster snapshot save missing/out": exit.Usage,
	} {
		enterWorkDir(t)
		code, out := commandLine(node)(command)
		wantExit(t, code, want, out)
	}
}

// While standard output is redirected to a file, /dev/stdout is a link to a regular file.
func TestLinkToStandardStreamIsNotReplaced(t *testing.T) {
	enterWorkDir(t)
	redirected, err := os.Create("redirected")
	must(t, err)
	must(t, os.Symlink("redirected", "stream"))

	stdin := os.Stdin
	os.Stdin = redirected
	defer func() { os.Stdin, _ = stdin, redirected.Close() }()

	before := contents(t)
	code, out := commandLine(fakeNode(t, func() {}))("cluster snapshot save stream")

	wantExit(t, code, exit.Usage, out)
	wantSame(t, before, contents(t), "")
}

func TestReportKeepsItsMode(t *testing.T) {
	enterWorkDir(t)
	must(t, os.WriteFile("out", nil, 0o600))
	must(t, os.Chmod("out", 0o662))

	code, out := commandLine(fakeNode(t, func() {}))(backtest + "--svg out")

	wantExit(t, code, exit.OK, out)
	if got := contents(t)["out"]; !strings.HasPrefix(got, "-rw-rw--w- <svg") {
		t.Errorf("got %.20s", got)
	}
}

// failingPart makes the fake node save an incomplete backup.
const failingPart = "volume/failing"

// fakeNode responds to the requests of fileWriters, after it has called onRequest. It returns its URL.
func fakeNode(t *testing.T, onRequest func()) string {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		onRequest()
		request, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", "application/json")
		out := json.NewEncoder(w)

		switch r.URL.Path {
		case "/v1/cluster":
			_ = out.Encode(client.ClusterStatus{ID: "test"})
		case "/v1/cluster/snapshot":
			_, _ = io.WriteString(w, "fresh")
		case "/v1/cluster/recovery-key":
			_ = out.Encode(client.RecoveryKey{Key: peer.NewSecret().RecoveryText()})
		case "/v1/export":
			_, _ = io.WriteString(w, `{"items":[{"kind":"group","name":"web","fields":{"name":"web"}}]}`)
		case "/v1/backup/save":
			data := []byte(archive.Header + "fresh")
			sum := sha256.Sum256(data)
			summary := client.BackupSummary{SHA256: hex.EncodeToString(sum[:])}
			if bytes.Contains(request, []byte(failingPart)) {
				summary.LeftOut = []client.BackupOmission{{Failed: true}}
			}
			_ = out.Encode(client.BackupMessage{Data: data})
			_ = out.Encode(client.BackupMessage{Summary: &summary})
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(node.Close)
	return node.URL
}

// enterWorkDir changes to a new directory with the files that the commands need.
func enterWorkDir(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("load.csv", []byte("time,requests\n2026-01-01T00:00:00Z,10\n2026-01-01T00:01:00Z,20\n2026-01-01T00:02:00Z,30\n"), 0o600))
	must(t, os.WriteFile("earlier.backup", []byte(archive.Header+"earlier"), 0o600))
}

// commandLine returns a function that runs commands against a node. Its flags keep their values between runs. Cobra never
// frees a tree of commands, and a tree for each case would disturb the tests of memory.
func commandLine(node string) func(command string) (code int, output string) {
	env := map[string]string{"PACELINE_ENDPOINTS": node, "PACELINE_LOGIN_FILE": "login.json"}
	var out strings.Builder
	root := app.NewRoot(cli.Options{In: strings.NewReader(""), Out: &out, Err: &out, Env: func(name string) string { return env[name] }})

	return func(command string) (int, string) {
		out.Reset()
		code := cli.Run(context.Background(), root, strings.Fields(strings.Replace(command, "URL", node, 1)))
		return code, out.String()
	}
}

// contents describes each entry of the working directory by its mode, and its content or target.
func contents(t *testing.T) map[string]string {
	entries, err := os.ReadDir(".")
	must(t, err)

	all := map[string]string{}
	for _, e := range entries {
		info, err := e.Info()
		must(t, err)

		content, _ := os.Readlink(e.Name())
		if info.Mode().IsRegular() {
			raw, _ := os.ReadFile(e.Name()) // it may be unreadable
			content = string(raw)
		}
		all[e.Name()] = info.Mode().String() + " " + content
	}
	return all
}

// readPipe reads a named pipe in the background. The function that it returns waits for what was written.
func readPipe(t *testing.T, path string) func() string {
	r, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	must(t, err)
	w, err := os.OpenFile(path, os.O_WRONLY, 0) // without a writer, reads end at once
	must(t, err)
	must(t, syscall.SetNonblock(int(r.Fd()), false))
	t.Cleanup(func() { _ = w.Close() })

	read := make(chan string, 1)
	go func() {
		content, _ := io.ReadAll(r)
		_ = r.Close()
		read <- string(content)
	}()
	return func() string {
		_ = w.Close()
		return <-read
	}
}

// keptFile returns the temporary file that an error names, or "".
func keptFile(output string) string {
	for word := range strings.FieldsSeq(output) {
		if strings.Contains(word, ".part-") {
			return filepath.Base(strings.TrimSuffix(word, ","))
		}
	}
	return ""
}

// wantSame checks that no file was added, changed or removed, with one exception.
func wantSame(t *testing.T, before, after map[string]string, except string) {
	t.Helper()
	for _, files := range []map[string]string{before, after} {
		for name := range files {
			if name != except && before[name] != after[name] {
				t.Fatalf("%s was %.60q, and is %.60q", name, before[name], after[name])
			}
		}
	}
}

func wantExit(t *testing.T, got, want int, output string) {
	t.Helper()
	if got != want {
		t.Errorf("exit code %d, want %d: %s", got, want, output)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	return string(content)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
