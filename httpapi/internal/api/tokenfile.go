package api

import (
	"crypto/subtle"
	"hash/maphash"
	"os"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// Reload reads the token file again. On an error the tokens in force stay.
func (s *Server) Reload() error {
	if s.cfg.TokenFile == "" {
		return nil
	}
	text, err := textfile.ReadKeyFile(s.cfg.TokenFile, limits.MaxTokenFile)
	if err != nil {
		return fsm.Errorf(fsm.Invalid, "token file", s.cfg.TokenFile, "cannot be read: %s", textfile.Reason(err))
	}
	if info, err := os.Stat(s.cfg.TokenFile); err == nil && info.Mode()&0o004 != 0 {
		s.log.Warn("the API token file is world-readable; run chmod o-r on it", "file", s.cfg.TokenFile)
	}
	set, err := readTokens(string(text))
	if err != nil {
		return fsm.Errorf(fsm.Invalid, "token file", s.cfg.TokenFile, "%v", err).
			WithHint("each line must be role:token, where role is viewer, operator, deployer or admin")
	}
	s.fileTokens.Store(&set)
	s.EndLocal()
	return nil
}

// EndLocal ends the sessions and streams of all clients without a token of the cluster, because their credentials may be gone.
func (s *Server) EndLocal() {
	s.sessions.EndAll(func(t *fsm.Token) bool { return len(t.Hash) == 0 })
	s.held.endLocal()
}

// readTokens reads lines of role:token. All its operators may use the data of keyspaces.
func readTokens(text string) (set []*fsm.Token, err error) {
	n := 0
	for line := range strings.Lines(text) {
		n++
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		role, token, ok := strings.Cut(line, ":")
		role, token = strings.TrimSpace(role), strings.TrimSpace(token)
		if !ok || rankOf(Access(role)) < rankOf(Viewer) || len(token) < limits.MinToken {
			return nil, fsm.Errorf(fsm.Invalid, "", "", "line %d is not role:token with a token of at least %d characters", n, limits.MinToken)
		}
		t := &fsm.Token{Hash: fsm.HashToken(token), Role: role}
		if hasLevel(Access(role), Operator) {
			t.Data = []string{"*:rw"}
		}
		set = append(set, t)
	}
	if len(set) == 0 || len(set) > limits.MaxTokens {
		return nil, fsm.Errorf(fsm.Invalid, "", "", "has %d tokens; 1 to %d are allowed", len(set), limits.MaxTokens)
	}
	return set, nil
}

// inFile returns the rights of a token of the file. Such tokens have no name, so Revision tells them apart,
// also across a reload.
func (s *Server) inFile(text string) (found *fsm.Token) {
	set := s.fileTokens.Load()
	if set == nil {
		return nil
	}
	hash := fsm.HashToken(text)
	for _, t := range *set { // all of them, so that the time says nothing
		if subtle.ConstantTimeCompare(hash, t.Hash) == 1 {
			found = &fsm.Token{Role: t.Role, Data: t.Data, Revision: maphash.Bytes(holderSeed, hash)}
		}
	}
	return found
}
