package htpasswd

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"golang.org/x/crypto/bcrypt"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

const (
	// maxCost bounds what an unauthenticated client can make a node compute: about a quarter of a second.
	maxCost = 12
	maxUser = 128
)

var bcryptPattern = regexp.MustCompile(`^\$2[aby]\$\d\d\$[./A-Za-z0-9]{53}$`)

// Password is that of one user.
type Password struct {
	// Text is the password, or its bcrypt hash.
	Text   string
	IsHash bool
}

// Parse returns the passwords by user. Blank lines, lines that begin with # and spaces around a line are ignored.
func Parse(value []byte) (map[string]Password, error) {
	text, err := textfile.Read(bytes.NewReader(value), "the value", fsm.MaxSecret)
	if err != nil {
		return nil, errors.New("it is not text; write lines of USER:PASSWORD")
	}

	logins := map[string]Password{}
	for k, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), "\n") {
		line = strings.TrimFunc(line, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' })
		if line == "" || line[0] == '#' {
			continue
		}

		user, password, err := parseLine(line)
		if err != nil {
			return nil, fmt.Errorf("line %d %w", k+1, err)
		}
		if _, isTwice := logins[user]; isTwice {
			return nil, fmt.Errorf("line %d names the user of an earlier line", k+1)
		}
		logins[user] = password
	}

	if len(logins) == 0 {
		return nil, errors.New("it has no line of USER:PASSWORD")
	}
	return logins, nil
}

func parseLine(line string) (user string, p Password, err error) {
	user, p.Text, _ = strings.Cut(line, ":")
	p.IsHash = bcryptPattern.MatchString(p.Text)

	switch {
	case user == "" || p.Text == "":
		return "", p, errors.New("is not USER:PASSWORD")
	case len(user) > maxUser:
		return "", p, fmt.Errorf("has a user name of more than %d bytes", maxUser)
	case strings.ContainsFunc(line, unicode.IsControl):
		return "", p, errors.New("has a tab or another control character")
	case strings.TrimSpace(user) != user || strings.TrimSpace(p.Text) != p.Text:
		return "", p, errors.New("has a space next to its colon")
	case p.IsHash:
		if cost, err := bcrypt.Cost([]byte(p.Text)); err != nil || cost > maxCost {
			return "", p, fmt.Errorf("has a bcrypt hash whose cost is not from %d to %d; use: htpasswd -nB -C 10 USER", bcrypt.MinCost, maxCost)
		}
	case p.Text[0] == '$' || p.Text[0] == '{': // taken for a password, the hash itself would log in
		return "", p, errors.New("has a hash that is not bcrypt, or a password that begins with $ or {; use: htpasswd -nB USER")
	}
	return user, p, nil
}
