//go:build unix

package source_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/app/source"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const template = "{kind: template, name: web, artifact: ., command: run}\n"

func groupWith(name, service string) string {
	return fmt.Sprintf("---\n{kind: group, name: %s, template: web, minSize: 1, maxSize: 1, service: {%s}}\n", name, service)
}

// openFolder opens the programs of a new folder, and returns what they print.
func openFolder(t *testing.T, files map[string]string) (*source.Programs, *strings.Builder) {
	f := folder{t: t, dir: t.TempDir()}
	for name, text := range files {
		f.must(os.MkdirAll(filepath.Dir(filepath.Join(f.dir, name)), 0o700))
		f.save(name, text)
	}

	var out strings.Builder
	programs, err := source.Open(source.Options{Paths: []string{f.dir}, Hosts: []string{"tunnel.test"}, Out: &out})
	f.must(err)
	return programs, &out
}

func TestHosts(t *testing.T) {
	settings := template + groupWith("shop", "") + groupWith("billing", "pathPrefix: /, hosts: [pay.example.com, localhost]") + groupWith("api", "pathPrefix: /api")
	programs, _ := openFolder(t, map[string]string{"paceline.yaml": settings})

	const shared = "localhost *.localhost 127.0.0.1 tunnel.test "
	for group, want := range map[string]string{
		"shop":    shared + "shop.localhost *.shop.localhost",
		"billing": "billing.localhost *.billing.localhost pay.example.com",
		"api":     shared + "api.localhost *.api.localhost",
	} {
		if got := strings.Join(programs.Find(group).Hosts(), " "); got != want {
			t.Errorf("%s has the hosts %q, want %q", group, got, want)
		}
	}
}

func TestEachLineNamesItsGroup(t *testing.T) {
	programs, out := openFolder(t, map[string]string{"paceline.yaml": template + groupWith("shop", "") + groupWith("billing", "")})
	programs.ObserveTurn(turns.Outcome{Group: "billing", Key: "anna", Cause: turnjson.Cause{Kind: "alarm"}, Status: 200})
	if !strings.HasPrefix(out.String(), "billing | turn anna: ") {
		t.Errorf("got %q", out)
	}
}

func TestTheRelayRefusesWebPages(t *testing.T) {
	f := runScript(t, "exit 7\n", nil)
	own := strings.TrimPrefix(f.url, "http://")
	_, port, _ := net.SplitHostPort(own)

	for host, origin := range map[string]string{"foreign.test:" + port: "", own: "https://foreign.test"} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.url, nil)
		f.must(err)
		request.Host = host
		request.Header.Set("Origin", origin)

		response, err := http.DefaultClient.Do(request)
		f.must(err)
		f.must(response.Body.Close())
		if response.StatusCode != http.StatusForbidden {
			t.Errorf("host %s and origin %q: got %s", host, origin, response.Status)
		}
	}
}

func TestEachGroupHasItsOwnInstance(t *testing.T) {
	programs, _ := openFolder(t, map[string]string{"paceline.yaml": template + groupWith("shop", "") + groupWith("billing", "")})
	d := programs.Driver()
	for _, group := range programs.Groups() {
		if _, err := d.Start(t.Context(), driver.Spec{ID: group, Group: group}); err != nil {
			t.Fatal(err)
		}
	}

	for _, id := range programs.Groups() {
		if status, err := d.Stop(t.Context(), id, driver.StopSpec{}); err != nil || status.Phase != driver.Ended {
			t.Errorf("after a stop, %s is %+v: %v", id, status, err)
		}
	}
}

func TestTheProgramGetsDeclaredSecretsFromTheEnvFile(t *testing.T) {
	f := runScript(t, `echo "[$KEY $OTHER $(cat "$PACELINE_SECRETS/tls.key")]" | tr a-z A-Z; echo "$KEY"; exit 7`, map[string]string{
		"paceline.yaml":   strings.Replace(template, "}", ", secrets: {KEY: {secret: key}, tls.key: {secret: 2fa-key, as: file}}}", 1) + groupWith("web", ""),
		".pacelineignore": ".env\n",
		".env":            "KEY=first_value\r\nOTHER=x\r\nexport _2FA_KEY='p e m'\r\n",
	})
	if text := f.await("[FIRST_VALUE  P E M]"); strings.Contains(text, "first_value") {
		t.Errorf("the error quotes a secret: %s", text)
	}

	f.save(".env", "KEY=two\n_2FA_KEY=new\n")
	f.await("[TWO  NEW]")

	f.save(".env", "KEY='hunter2\n")
	if text := f.await(".env:1: "); strings.Contains(text, "hunter2") {
		t.Errorf("the error quotes a secret: %s", text)
	}
}

func TestWhatIsWatched(t *testing.T) {
	for name, c := range map[string]struct {
		files                map[string]string
		build, watched, data string
	}{
		"a script": {
			files: map[string]string{
				".pacelineignore": ".env\nnotes.txt\ntests/", ".pacelinewatchignore": "dist/\nrun\n.env\n!notes.txt\n!config.json",
				".env": "", "run": "", "main.py": "", "db.json": "", "config.json": "", "notes.txt": "", "tests/a.py": "", "dist/a.js": "", "a.log": "",
			},
			watched: ".env .pacelineignore .pacelinewatchignore config.json db.json main.py notes.txt paceline.yaml run",
			data:    "db.json",
		},
		"a Go module": {
			files: map[string]string{
				".pacelineignore": "*.go\nout.html", ".gitignore": "\\.odd\nstate.yaml\nmade.js\n",
				"go.mod": "", "made.js": "", "main.go": "", "run": "", "out.html": "", "state.yaml": "",
			},
			watched: ".gitignore .pacelineignore go.mod made.js main.go out.html paceline.yaml state.yaml",
			data:    ".gitignore state.yaml",
		},
		"a program with a build": {
			build: ", build: {command: make, output: [dist, run]}",
			files: map[string]string{
				".pacelineignore": "src/\ntarget/\n*.json\nuploads/", ".gitignore": "target/",
				"tsconfig.json": "", "db.json": "", "uploads/a.png": "", "src/main.ts": "", "src/style.css": "", "dist/main.js": "", "run": "", "target/a": "",
			},
			watched: ".gitignore .pacelineignore paceline.yaml src/main.ts src/style.css tsconfig.json",
			data:    ".gitignore tsconfig.json",
		},
	} {
		c.files["paceline.yaml"] = strings.Replace(template, "}", c.build+"}", 1) + groupWith("web", "")
		programs, _ := openFolder(t, c.files)
		watched, data := programs.Find("web").Watched()
		if strings.Join(watched, " ") != c.watched || strings.Join(data, " ") != c.data {
			t.Errorf("%s: watched are %q, and %q are data", name, watched, data)
		}
	}
}

func TestOwnWritesStopRestartingTheProgram(t *testing.T) {
	type writes = []source.Write
	busy, rested := source.Write{Path: "/a/db.json", IsBusy: true}, source.Write{Path: "/a/db.json", IsStopped: true}
	idle := func(seconds time.Duration) source.Write {
		return source.Write{Path: "/a/db.json", Age: seconds * time.Second}
	}
	upload := func(name string) source.Write { return source.Write{Path: "/a/" + name, IsNew: true, IsBusy: true} }

	for name, c := range map[string]struct {
		writes   writes
		restarts int
	}{
		"at each request":                  {slices.Repeat(writes{busy}, 9), 1},
		"under a new name each time":       {writes{upload("1.png"), upload("2.png"), upload("3.png")}, 1},
		"by a timer":                       {writes{idle(5), idle(5), idle(5), idle(5), idle(10), idle(15)}, 3},
		"by the developer":                 {writes{idle(5), idle(9), idle(4), idle(30)}, 4},
		"by the developer, beside traffic": {writes{busy, idle(9), busy, busy, idle(4), busy}, 6},
		"by an editor that saves itself":   {writes{busy, rested, busy, busy, rested, busy}, 4},
		"code, under constant traffic":     {slices.Repeat(writes{{Path: "/a/main.py", IsBusy: true}}, 9), 9},
		"by a compiler, after each save":   {slices.Repeat(writes{{Path: "/a/main.scss"}, {Path: "/a/main.css", IsBusy: true}}, 9), 18},
		"a page, at each request":          {slices.Repeat(writes{{Path: "/a/out.html", IsBusy: true}}, 9), 3},
	} {
		if got := source.Restarts(c.writes...); got != c.restarts {
			t.Errorf("%s: %d restarts, want %d", name, got, c.restarts)
		}
	}
}

// The relay holds back and records single turns, so the cluster must send it no batch.
func TestTheClusterLearnsNothingOfBatches(t *testing.T) {
	settings := strings.Replace(template, "}", ", turns: true, handles: [batches, tasks]}", 1) + groupWith("web", "")
	programs, _ := openFolder(t, map[string]string{"paceline.yaml": settings})

	resources, err := programs.Find("web").Resources()
	if err != nil {
		t.Fatal(err)
	}
	if fields := string(resources[0].Fields); !strings.Contains(fields, `"handles":["tasks"]`) {
		t.Errorf("the template is %s", fields)
	}
}
