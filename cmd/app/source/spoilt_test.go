//go:build unix

package source_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/app/source"
	"github.com/pacelinehq/paceline/internal/testing/eventually"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// folder is a running program, in a cluster that accepts any settings.
type folder struct {
	t        *testing.T
	dir, url string
	programs *source.Programs
}

func runScript(t *testing.T, script string, files map[string]string) folder {
	tier.Require(t, tier.CI)
	t.Parallel()
	f := folder{t: t, dir: t.TempDir()}
	f.save("run", "#!/bin/sh\n"+script)
	for name, text := range files {
		f.save(name, text)
	}
	f.must(os.Chmod(filepath.Join(f.dir, "run"), 0o700))
	p, err := source.Open(source.Options{Paths: []string{f.dir}, Out: io.Discard})
	f.must(err)

	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") }))
	t.Cleanup(api.Close)
	c, err := client.New(client.Config{Endpoints: []string{api.URL}})
	f.must(err)

	instance, err := p.Driver().Start(t.Context(), driver.Spec{ID: "i1", Group: p.Groups()[0]})
	f.must(err)
	f.programs = p
	f.url = "http://" + instance.Address

	cluster, ended := source.Cluster{Scratch: t.TempDir(), Client: c}, make(chan error)
	go func() { ended <- p.Run(t.Context(), cluster) }()
	t.Cleanup(func() {
		f.must(<-ended)
		_, err := p.Driver().Stop(context.Background(), "i1", driver.StopSpec{})
		f.must(err)
	})
	return f
}

func (f folder) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f folder) save(name, text string) {
	f.must(os.WriteFile(filepath.Join(f.dir, name), []byte(text), 0o600))
}

// get returns the body of a response, or the error in its place.
func (f folder) get() string {
	response, err := (&http.Client{Timeout: time.Minute}).Get(f.url)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()

	body, _ := io.ReadAll(response.Body)
	return string(body)
}

// await returns the first response that has a text.
func (f folder) await(want string) (text string) {
	f.t.Helper()
	eventually.True(f.t, "a response has "+want, func() bool {
		text = f.get()
		return strings.Contains(text, want)
	})
	return text
}

func TestAProgramThatRestartsItselfFails(t *testing.T) {
	f := runScript(t, "echo $$ > made.py\n[ -e .pacelinewatchignore ] && exit 7\nexec sleep 600\n", nil)
	if text := f.get(); !strings.Contains(text, "change made.py at each start") {
		t.Fatalf("got %q, want an error that names the file", text)
	}

	f.save(".pacelinewatchignore", "made.py\n")
	f.await("exit status 7")
}

func TestABuildThatRestartsItselfFails(t *testing.T) {
	settings := strings.Replace(template, "}", ", build: {command: 'echo $$ > made.go; exec sleep 600', output: [bin]}}", 1)
	f := runScript(t, "exit 7\n", map[string]string{"paceline.yaml": settings + groupWith("web", "")})
	if text := f.get(); !strings.Contains(text, "change made.go at each start") {
		t.Errorf("got %q, want an error that names the file", text)
	}
}

func TestAWorkerThatRestartsItselfFails(t *testing.T) {
	settings := template + "---\n{kind: group, name: web, template: web, minSize: 1, maxSize: 1}"
	f := runScript(t, "echo $$ > made.py\nexec sleep 600\n", map[string]string{"paceline.yaml": settings})
	f.await("change made.py at each start")
}

func TestAProgramMayKeepItsStateInYAML(t *testing.T) {
	f := runScript(t, "for _ in $(seq 20); do date > state.yaml; sleep 0.1; done\nexit 7\n", nil)
	if text := f.get(); !strings.Contains(text, "exit status 7") {
		t.Errorf("got %q, want the end of a program that was left to run", text)
	}
}

func TestQuickSavesOfASlowProgramAreNoFailure(t *testing.T) {
	f := runScript(t, "[ -e last.py ] && exit 7\nexec sleep 600\n", nil)
	response := make(chan string, 1)
	go func() { response <- f.get() }()

	for n := range 12 {
		f.save("version", strconv.Itoa(n))
		time.Sleep(350 * time.Millisecond) //archtest:ok the pace of an editor that saves by itself; nothing is awaited
	}
	f.save("last.py", "")

	if text := <-response; !strings.Contains(text, "exit status 7") {
		t.Errorf("got %q, want the response of the last version", text)
	}
}
