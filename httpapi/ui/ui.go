// Package ui is the operator's web UI: static files in the binary, which ask the
// API as any other client does.
//
// See DESIGN.md beside this file.
package ui

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"regexp"
	"strings"
	"sync"
	"time"
)

// Prefix is the path below which the UI is served.
const Prefix = "/ui/"

const page = "index.html"

//go:embed static
var static embed.FS

// file is a file of the UI, ready to be sent.
type file struct {
	plain, zipped []byte
	// tag and zippedTag are the hashes of both, within an ETag. Another version of Go compresses to other bytes.
	tag, zippedTag string
}

// files reads and compresses the files when the first one is asked for. Their names
// are paths below [Prefix].
var files = sync.OnceValue(func() map[string]file {
	all := map[string]file{}
	err := fs.WalkDir(static, "static", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		plain, err := static.ReadFile(name)
		if err != nil {
			return err
		}
		var zipped bytes.Buffer
		w, _ := gzip.NewWriterLevel(&zipped, gzip.BestCompression) // the level is a valid one
		_, _ = w.Write(plain)                                      // memory takes all
		_ = w.Close()
		sum, zippedSum := sha256.Sum256(plain), sha256.Sum256(zipped.Bytes())
		all[strings.TrimPrefix(name, "static/")] = file{plain, zipped.Bytes(), hex.EncodeToString(sum[:8]), hex.EncodeToString(zippedSum[:8])}
		return nil
	})
	if err != nil {
		panic(err) // the files are in the binary
	}
	return all
})

// Serve answers with a file of the UI. A path that is no file is a page, which the
// script in index.html draws. Nodes are the addresses that the page may ask when its
// own node is gone.
func Serve(w http.ResponseWriter, r *http.Request, nodes []string) {
	name := strings.TrimPrefix(path.Clean(r.URL.Path), Prefix)
	f, ok := files()[name]
	if !ok {
		name = page
		f = files()[name]
	}
	h := w.Header()
	h.Set("Content-Security-Policy", policy(nodes))
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-cache") // a browser asks each time whether the ETag is still right
	h.Add("Vary", "Accept-Encoding")
	body, tag := f.plain, f.tag
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		body, tag = f.zipped, f.zippedTag
		h.Set("Content-Encoding", "gzip")
	}
	h.Set("ETag", `"`+tag+`"`)
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(body))
}

// source is an address that a policy can name. IPv6 addresses are none.
var source = regexp.MustCompile(`^[A-Za-z0-9.-]+(:[0-9]+)?$`)

// policy allows the page its own files and the API of the nodes, and no script or
// style within the page. An address without a scheme has that of the page.
func policy(nodes []string) string {
	connect := "'self'"
	for _, n := range nodes {
		if source.MatchString(n) {
			connect += " " + n
		}
	}
	return "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src " + connect +
		"; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
}
