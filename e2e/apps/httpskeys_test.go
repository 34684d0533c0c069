//go:build linux

package apps_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// derKeyStart begins a P-256 private key in DER, both in SEC 1 and within PKCS #8: version 1, and a string of 32 bytes.
var derKeyStart = []byte{0x02, 0x01, 0x01, 0x04, 0x20}

// jwkKey matches the private part of a P-256 JSON Web Key.
var jwkKey = regexp.MustCompile(`"d\\?": ?\\?"[\w-]{43}\\?"`)

// A key may be encoded several times, such as PEM in JSON's base64. Encoded, it is no shorter than minEncoded.
const (
	maxEncodings = 3
	minEncoded   = 40
)

// unwrap joins the lines of PEM, also if they are escaped, and turns base64url into base64.
var unwrap = strings.NewReplacer("\n", "", `\\n`, "", `\n`, "", "-", "+", "_", "/")

// hasKey reports whether data has one of the secrets or any P-256 private key, as it is or in up to depth layers of base64 or hex.
func hasKey(data []byte, secrets [][]byte, depth int) bool {
	isIn := func(secret []byte) bool { return bytes.Contains(data, secret) }
	if slices.ContainsFunc(secrets, isIn) || hasDERKey(data) || jwkKey.Match(data) {
		return true
	}
	if depth == 0 {
		return false
	}

	for run := range strings.FieldsFuncSeq(unwrap.Replace(string(data)), isNotBase64) {
		if len(run) < minEncoded {
			continue
		}

		for offset := range 4 { // the run may begin with other text
			fromBase64, _ := base64.RawStdEncoding.DecodeString(run[offset:]) // returns what precedes an error
			fromHex, _ := hex.DecodeString(run[offset:])
			if hasKey(fromBase64, secrets, depth-1) || hasKey(fromHex, secrets, depth-1) {
				return true
			}
		}
	}
	return false
}

func hasDERKey(data []byte) bool {
	for {
		before, after, found := bytes.Cut(data, derKeyStart)
		if !found {
			return false
		}

		const sequence = 0x30
		if len(before) >= 2 && before[len(before)-2] == sequence {
			return true
		}
		data = after
	}
}

func isNotBase64(r rune) bool {
	isLetter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
	isDigit := r >= '0' && r <= '9'
	return !isLetter && !isDigit && r != '+' && r != '/'
}

func TestKeySearchFindsPlantedKeys(t *testing.T) {
	pair := newKeyPair(t, "planted", nil, time.Now())
	sec1, err := x509.MarshalECPrivateKey(pair.key)
	must(t, err)
	inJSON := func(v any) []byte {
		text, err := json.Marshal(map[string]any{"value": v})
		must(t, err)
		return text
	}
	known := [][]byte{pair.scalar(t)}

	for _, c := range []struct {
		name    string
		data    []byte
		secrets [][]byte
		want    bool
	}{
		{"PEM", pair.keyPEM(t), nil, true},
		{"DER", sec1, nil, true},
		{"PEM in a JSON string", inJSON(string(pair.keyPEM(t))), nil, true},
		{"PEM in JSON's base64, twice", inJSON(inJSON(pair.keyPEM(t))), nil, true},
		{"DER in base64url after other text", []byte("key" + base64.RawURLEncoding.EncodeToString(sec1)), nil, true},
		{"DER in hex", fmt.Appendf(nil, "key=%x", sec1), nil, true},
		{"JWK", fmt.Appendf(nil, `{"d":%q}`, base64.RawURLEncoding.EncodeToString(pair.scalar(t))), nil, true},
		{"a known key without structure", inJSON(pair.scalar(t)), known, true},
		{"its certificate", inJSON(certificatePEM(pair.cert)), known, false},
	} {
		if got := hasKey(c.data, c.secrets, maxEncodings); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

// searchForKeys looks for private keys wherever the cluster stores or returns something. Then it plants one
// in a template's environment, which is not sealed, and in a log, and expects to find that everywhere.
func (s *httpsSuite) searchForKeys() {
	for _, place := range s.placesWithKeys() {
		s.t.Errorf("there is a private key in the %s", place)
	}

	planted := newKeyPair(s.t, "planted", nil, time.Now()).keyPEM(s.t)
	_, err := s.api.PutTemplate(s.ctx, fsm.Template{
		Name: "planted", Driver: "process", Command: fsm.SampleCommand, Environment: map[string]string{"KEY": string(planted)},
	})
	must(s.t, err)
	for _, n := range s.nodes {
		s.awaitNode(n, 0) // its strong read means that it has stored the template
	}
	s.cli("template get planted -o json")
	s.writeFile("planted.log", planted)

	found := strings.Join(s.placesWithKeys(), "\n")
	s.expect(found, "response of /v1/templates ", "snapshot new.snapshot", "data directory", "log planted.log", "output of the CLI")
}

func (s *httpsSuite) placesWithKeys() []string {
	s.cli("certificate list -o json")
	s.cli("certificate get " + webHosts[0])
	s.cli("cluster snapshot save new.snapshot")

	contents := map[string][]byte{"output of the CLI": []byte(strings.Join(s.printed, " "))}
	s.readFiles(contents)
	for _, n := range s.nodes {
		s.readResponses(n, contents)
	}
	must(s.t, os.Remove(filepath.Join(s.dir, "new.snapshot")))

	var places []string
	size := 0
	for _, place := range slices.Sorted(maps.Keys(contents)) {
		size += len(contents[place])
		if hasKey(contents[place], s.secrets, maxEncodings) {
			places = append(places, place)
		}
	}
	s.t.Logf("searched %d files and responses with %d KiB: %d have a key", len(contents), size>>10, len(places))
	return places
}

// readFiles adds the logs, the snapshots and the nodes' data directories.
func (s *httpsSuite) readFiles(contents map[string][]byte) {
	must(s.t, filepath.WalkDir(s.dir, func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // files come and go
			return nil
		}
		if err != nil || !entry.Type().IsRegular() {
			return err
		}

		name := strings.TrimPrefix(path, s.dir+"/")
		top, _, _ := strings.Cut(name, "/")
		kind := map[string]string{".log": "log", ".snapshot": "snapshot"}[filepath.Ext(top)]
		if slices.ContainsFunc(s.nodes, func(n *node) bool { return n.name == top }) {
			kind = "data directory, in"
		}
		if kind == "" {
			return nil
		}

		content, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		contents[kind+" "+name] = bytes.TrimRight(content, "\x00") // Raft's log is allocated in advance
		return err
	}))
}

// readResponses adds what a node returns to an admin on each GET route of its OpenAPI document.
func (s *httpsSuite) readResponses(n *node, contents map[string][]byte) {
	api, err := client.New(client.Config{Endpoints: []string{n.api()}})
	must(s.t, err)
	document, err := api.Raw(s.ctx, http.MethodGet, "/openapi.json", nil)
	must(s.t, err)

	var spec struct{ Paths map[string]map[string]any }
	must(s.t, json.Unmarshal(document.Body, &spec))

	fillers := []*strings.Replacer{
		strings.NewReplacer("{group}", "web", "{template}", "web", "{host}", webHosts[0], "{node}", n.name, "{version}", "1"),
		strings.NewReplacer("{group}", "own", "{template}", "own", "{host}", "*.own.example.test", "{secret}", "own-tls"),
	}
	for route, methods := range spec.Paths {
		for _, filler := range fillers {
			path := filler.Replace(route)
			place := "response of " + path + " at " + n.name
			if methods["get"] == nil || strings.Contains(path, "{") || contents[place] != nil {
				continue
			}
			contents[place] = s.get(api, path)
		}
	}
}

// get returns the body of a response, or the problem that a route has with the request.
func (s *httpsSuite) get(api *client.Client, path string) []byte {
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()

	response, err := api.Raw(ctx, http.MethodGet, path, nil)
	if problem, ok := errors.AsType[*client.Problem](err); ok {
		return fmt.Appendf(nil, "%#v", *problem)
	}
	if err != nil {
		s.t.Fatalf("GET %s: %v", path, err)
	}
	return response.Body
}
