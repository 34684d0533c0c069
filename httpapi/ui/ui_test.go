package ui_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/httpapi/ui"
)

func get(t *testing.T, url string, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	ui.Serve(w, r, []string{"10.0.0.2:7700", "[::1]:7700", "x; script-src *"})
	return w
}

func TestServe(t *testing.T) {
	index, err := os.ReadFile("static/index.html")
	if err != nil {
		t.Fatal(err)
	}
	for url, wants := range map[string]struct{ media, begins string }{
		"/ui/":                    {"text/html; charset=utf-8", "<!doctype html>"},
		"/ui/groups/web?at=1":     {"text/html; charset=utf-8", "<!doctype html>"},
		"/ui/js":                  {"text/html; charset=utf-8", "<!doctype html>"},
		"/ui/../../../etc/passwd": {"text/html; charset=utf-8", "<!doctype html>"},
		"/ui/app.css":             {"text/css; charset=utf-8", "/*"},
		"/ui/js/main.js":          {"text/javascript; charset=utf-8", "//"},
		"/ui/icon.svg":            {"image/svg+xml", "<svg"},
	} {
		w := get(t, url)
		if got := w.Header().Get("Content-Type"); w.Code != http.StatusOK || got != wants.media || !strings.HasPrefix(w.Body.String(), wants.begins) {
			t.Errorf("%s: status %d, %s: %.20q", url, w.Code, got, w.Body)
		}
	}
	zipped := get(t, "/ui/", "Accept-Encoding: gzip, br")
	r, err := gzip.NewReader(zipped.Body)
	if err != nil || zipped.Header().Get("Content-Encoding") != "gzip" {
		t.Fatal(err, zipped.Header())
	}
	if plain, err := io.ReadAll(r); err != nil || !bytes.Equal(plain, index) {
		t.Errorf("%v: the compressed page is another one: %.40q", err, plain)
	}
	tag := zipped.Header().Get("ETag")
	if tag == get(t, "/ui/").Header().Get("ETag") || get(t, "/ui/", "Accept-Encoding: gzip", "If-None-Match: "+tag).Code != http.StatusNotModified {
		t.Errorf("the tag %s is not that of the compressed page", tag)
	}
	const want = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self' 10.0.0.2:7700; " +
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
	if got := zipped.Header().Get("Content-Security-Policy"); got != want {
		t.Errorf("policy %s\nwant   %s", got, want)
	}
}

const maxZipped = 250 << 10 // bytes of all files, as they travel

// forbidden is what would ask elsewhere, or what the policy refuses.
var (
	forbidden = regexp.MustCompile(`(?m)(src|href)="https?:|\burl\(|@import|\bimport\(|^import .* from '[^.]|<style|<script>|\sstyle=|\son\w+="|innerHTML|\beval\(`)
	imported  = regexp.MustCompile(`(?m)^import .* from '(.*)'$`)
	// importedType stands in a comment, which only the type checker follows.
	importedType = regexp.MustCompile(`@typedef \{import\('\.[\w./]+'\)\.[A-Z]`)
)

func TestForbidden(t *testing.T) {
	for _, text := range []string{
		`<script src="https://cdn.example/x.js">`, `background: url(http://x)`, `@import "x.css"`, `await import(name)`, `import x from 'react'`,
		`<script>x()</script>`, `<p style="color: red">`, `<a onclick="x()">`, `e.innerHTML = x`, `eval(x)`,
	} {
		if !forbidden.MatchString(text) {
			t.Errorf("%s is not found", text)
		}
	}
}

// The files are small, and all that they need is among them.
func TestFiles(t *testing.T) {
	static, sum := os.DirFS("static"), 0
	err := fs.WalkDir(static, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := fs.ReadFile(static, name)
		if err != nil {
			return err
		}
		if found := forbidden.FindAll(importedType.ReplaceAll(text, nil), -1); len(found) > 0 {
			t.Errorf("%s has what the policy forbids: %q", name, found)
		}
		for _, m := range imported.FindAllSubmatch(text, -1) {
			if _, err := fs.Stat(static, path.Join(path.Dir(name), string(m[1]))); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		sum += get(t, "/ui/"+name, "Accept-Encoding: gzip").Body.Len()
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if sum > maxZipped {
		t.Errorf("the files have %d bytes compressed, at most %d are allowed", sum, maxZipped)
	}
	t.Logf("%d bytes compressed", sum)
}
