package api

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// maxGuessedSegments is how much of an unknown path is compared with the routes.
const maxGuessedSegments = 8

// pathSynonyms lists, for a segment of the routes, what other systems call it, as [jsonbody.PlainWord] writes that.
var pathSynonyms = map[string][]string{
	"groups":    {"scalinggroup", "autoscalinggroup", "asg", "app", "application", "deployment"},
	"templates": {"launchtemplate", "instancetemplate"},
	"policies":  {"policy", "scalingpolicie", "scalingpolicy", "autoscaling"},
	"instances": {"pod", "container", "task"},
	"nodes":     {"member", "server"},
	"shards":    {"shardmap", "sharding", "partition"},
	"keys":      {"kv"},
	"sessions":  {"stickysession", "sticky", "stickiness", "affinity"},
	"services":  {"loadbalancer"},
	"cluster":   {"raft"},
	"readyz":    {"health", "healthz", "ready"},
}

// creationHints say how to get the resources that no request creates directly.
var creationHints = map[string]string{
	"shards":   "Shards belong to a keyspace; to create one: PUT /v1/keyspaces/{keyspace}",
	"sessions": "To make sessions sticky, set service.stickiness: PATCH /v1/groups/{group}",
}

// errUnknownPath names the routes that a path was probably meant for. It reads no state, so it needs no token.
func (s *Server) errUnknownPath(path string) error {
	err := fsm.Errorf(fsm.NotFound, "path", path, "does not exist")

	word, paths := s.guessPaths(path)
	if len(paths) == 0 {
		return err.WithHint("GET / lists the resources, and GET /openapi.json describes them")
	}

	hint := "did you mean " + strings.Join(paths, " or ") + "? " + creationHints[word]
	return err.WithHint("%s", strings.TrimSpace(hint))
}

// guessPaths returns the routes that end in a word from the unknown part of a path, and that word.
// Without such a word, it takes the first unknown segment for a misspelling.
func (s *Server) guessPaths(path string) (word string, paths []string) {
	segments := strings.SplitN(strings.Trim(path, "/"), "/", maxGuessedSegments)
	known, expected := s.knownPrefix(segments)
	unknown := segments[min(known, len(segments)-1):]

	guesses := slices.Clone(unknown)
	slices.Reverse(guesses) // the last word is the most specific
	guesses = append(guesses, spell.Nearest(unknown[0], expected))

	for _, guess := range guesses {
		word, paths = s.pathsEndingIn(guess)
		if len(paths) > 0 {
			return word, paths
		}
	}
	return "", nil
}

// knownPrefix returns how many leading segments some route has, and the segments with which such routes continue.
func (s *Server) knownPrefix(segments []string) (known int, expected []string) {
	for _, r := range s.routes {
		pattern := strings.Split(r.Path[1:], "/")
		n := 0
		for n < min(len(pattern), len(segments)) && (pattern[n] == segments[n] || strings.HasPrefix(pattern[n], "{")) {
			n++
		}

		if n > known {
			known, expected = n, nil
		}
		if n == known && n < len(pattern) && !slices.Contains(expected, pattern[n]) {
			expected = append(expected, pattern[n])
		}
	}
	return known, expected
}

// pathsEndingIn returns the routes whose last segment is a form or a synonym of a guess, and the first such segment.
// It leaves out signing in, whose /v1/session has nothing to do with sticky sessions.
func (s *Server) pathsEndingIn(guess string) (word string, paths []string) {
	guess = jsonbody.PlainWord(guess)
	for _, r := range s.routes {
		last := r.Path[strings.LastIndexByte(r.Path, '/')+1:]
		isMeant := guess == jsonbody.PlainWord(last) || slices.Contains(pathSynonyms[last], guess)
		isWord := last != "" && last != "session" && !strings.HasPrefix(last, "{")
		if !isMeant || !isWord || slices.Contains(paths, r.Path) {
			continue
		}

		word = cmp.Or(word, last)
		paths = append(paths, r.Path)
	}
	return word, paths
}
