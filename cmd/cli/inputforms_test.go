package cli_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/input/textfile/textfiletest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// emptyCluster serves the API, and returns a function that runs a command on standard input.
func emptyCluster(t *testing.T) func(input []byte, args ...string) (code int, output string) {
	cluster := httpapitest.New("n1")
	cluster.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	api, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: cluster, Status: cluster.Status, Open: httpapitest.Open})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(api)
	t.Cleanup(server.Close)

	return func(input []byte, args ...string) (int, string) {
		var out strings.Builder
		root := cli.New(cli.Options{In: bytes.NewReader(input), Out: &out, Err: &out, Env: func(string) string { return "" }, Args: args})
		code := cli.Run(t.Context(), root, append(args, "-e", server.URL))
		return code, out.String()
	}
}

// spelled is a value with its other spellings in YAML.
type spelled struct {
	value  any
	others []string
}

// MarshalJSON writes the value as the API has it.
func (s spelled) MarshalJSON() ([]byte, error) { return json.Marshal(s.value) }

type object = map[string]any

func sampleFleet() []any {
	return []any{
		object{
			"kind": "template", "name": "007", "command": "@sample", "userData": "1.10",
			"args":        []any{"8080", "true", "2024-01-01", "a: b #c", "é😀", "!x", ""},
			"environment": object{"PORT_B": "8080", "OS": "22.10", "ON": "yes", "TTL": "1d", "LINES": "a\nb\n"},
			"resources":   object{"cpu": spelled{0.5, []string{"500m", ".5", `"0.5"`}}, "memoryMiB": spelled{1024, []string{"1Gi", "1G", "1024Mi", "01024", "1_024", "1g"}}},
			"healthCheck": object{"type": "tcp", "port": 8080},
			"stop":        object{"signalAll": spelled{true, []string{"yes", "True", "on"}}},
		},
		object{
			"kind": "group", "name": "010", "template": "007", "minSize": 0, "maxSize": spelled{10, []string{"010", "1e1", "0xA", "+10"}},
			"zones": []any{"01"}, "labels": object{"x-os": "22.10"},
			"service": object{"stickiness": object{"strategy": "sticky", "ttl": spelled{"36h", []string{"1d12h", "1.5d"}}}},
			"update":  object{"canary": []any{spelled{5, []string{"5%"}}}},
		},
	}
}

// saver writes values as YAML in a random style.
type saver struct {
	*rand.Rand
	anchors map[string]string // by the text that they stand for
	shared  []string          // the x- keys that come before the documents
}

func (s *saver) scalar(v any) string {
	if x, hasOthers := v.(spelled); hasOthers {
		if k := s.IntN(len(x.others) + 1); k < len(x.others) {
			return x.others[k]
		}
		v = x.value
	}

	text := fmt.Sprint(v)
	name, isAnchored := s.anchors[text]
	if isAnchored && s.IntN(2) == 0 {
		return "*" + name + " "
	}

	forms := []string{strconv.Quote(text), strconv.QuoteToASCII(text), "!!str " + strconv.Quote(text)}
	if !strings.Contains(text, "\n") {
		forms = append(forms, "'"+text+"'")
	}
	if text != "" && !strings.ContainsAny(text, "@!#:\n") {
		forms = append(forms, text, text, text)
	}

	written := forms[s.IntN(len(forms))]
	if !isAnchored && s.IntN(2) == 0 {
		s.anchors[text] = fmt.Sprint("a", len(s.anchors))
		return "&" + s.anchors[text] + " " + written
	}
	return written
}

// value returns what follows a key's colon or an item's dash. An empty indent means flow style.
func (s *saver) value(v any, indent string) string {
	fields, isObject := v.(object)
	items, isList := v.([]any)
	if !isObject && !isList {
		return s.scalar(v)
	}

	if isObject && s.IntN(5) == 0 {
		raw, _ := json.Marshal(v)
		name := fmt.Sprint("shared", len(s.shared))
		s.shared = append(s.shared, fmt.Sprintf("x-%s: &%[1]s %s\n", name, raw))
		return []string{"*" + name + " ", "{<<: *" + name + " }"}[s.IntN(2)]
	}

	inner := ""
	if indent != "" && s.IntN(3) > 0 {
		inner = indent + strings.Repeat(" ", 1+s.IntN(4))
	}

	var parts []string
	for _, item := range items {
		parts = append(parts, s.value(item, inner))
	}
	keys := slices.Sorted(maps.Keys(fields))
	s.Shuffle(len(keys), func(a, b int) { keys[a], keys[b] = keys[b], keys[a] })
	for _, key := range keys {
		parts = append(parts, key+": "+s.value(fields[key], inner))
	}

	switch {
	case inner == "" && isList:
		return "[" + strings.Join(parts, ", ") + "]"
	case inner == "":
		return "{" + strings.Join(parts, ", ") + "}"
	case isList:
		return inner + "- " + strings.Join(parts, inner+"- ")
	}
	return inner + strings.Join(parts, " # note"+inner)
}

// saveFleet writes documents as JSON or YAML.
func saveFleet(random *rand.Rand, docs []any) string {
	if random.IntN(4) == 0 {
		raw, _ := json.MarshalIndent(docs, "", []string{"", "\t", "    "}[random.IntN(3)])
		return strings.ReplaceAll(string(raw), "😀", []string{"😀", `\ud83d\ude00`}[random.IntN(2)])
	}

	s := saver{Rand: random, anchors: map[string]string{}}
	body := ""
	for _, doc := range docs {
		body += "--- " + s.value(doc, "\n") + "\n"
	}
	return []string{"", "%YAML 1.2\n---\n", "# fleet\n\n"}[random.IntN(3)] + strings.Join(s.shared, "") + body
}

// However a fleet is saved, it describes the same resources.
func TestEveryFormOfAFleetIsTheSame(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	t.Parallel()
	run := emptyCluster(t)
	plain, _ := json.Marshal(sampleFleet())
	if code, out := run(plain, "apply", "-f", "-"); code != exit.OK {
		t.Fatal(out)
	}

	for seed := range uint64(tier.Seeds(20, 150, 150)) {
		random := rand.New(rand.NewPCG(seed, 36))
		text := saveFleet(random, sampleFleet())
		forms := textfiletest.Forms(text)
		form := forms[random.IntN(len(forms))]

		if _, out := run(form.Data, "plan", "-f", "-", "--prune"); out != "no changes\n" {
			t.Fatalf("seed %d, %s:\n%s\n%s", seed, form.Name, text, out)
		}

		latin1, badLine := textfiletest.Latin1(text)
		if badLine == 0 || seed%10 != 0 {
			continue
		}
		code, out := run(latin1, "plan", "-f", "-")
		if code != exit.Usage || !strings.Contains(out, fmt.Sprintf("standard input:%d: ", badLine)) || !strings.Contains(out, "UTF-8") {
			t.Fatalf("seed %d, Latin-1: exit code %d\n%s", seed, code, out)
		}
	}
}
