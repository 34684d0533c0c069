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

// entry is one line with a login.
type entry struct {
	line     int
	user     string
	password Password
}

// Parse returns the passwords of a stored value by user. It omits the lines that [Check] refuses as unsupported
// hashes: 0.4.0 has stored some, and the other users must still log in.
func Parse(value []byte) (map[string]Password, error) {
	entries, err := read(value)
	if err != nil {
		return nil, err
	}

	logins := map[string]Password{}
	for _, e := range entries {
		if e.unsupported() == nil {
			logins[e.user] = e.password
		}
	}
	if len(logins) == 0 {
		return nil, entries[0].unsupported()
	}
	return logins, nil
}

// Check returns why a new value is not usable, or else a warning about passwords that may be hashes; "" for none.
func Check(value []byte) (warning string, err error) {
	entries, err := read(value)
	if err != nil {
		return "", err
	}

	var doubtful []int
	for _, e := range entries {
		if err := e.unsupported(); err != nil {
			return "", err
		}
		if desPattern.MatchString(e.password.Text) {
			doubtful = append(doubtful, e.line)
		}
	}
	if len(doubtful) == 0 {
		return "", nil
	}

	where := fmt.Sprint("line ", doubtful[0])
	if len(doubtful) > 1 {
		where += fmt.Sprintf(" (and %d more)", len(doubtful)-1)
	}
	return where + " looks like a DES hash, as from htpasswd -d, but counts as a password in plain text; if it is a hash, use: htpasswd -nB USER", nil
}

// read returns at least one entry. Blank lines, lines that begin with # and spaces around a line are ignored.
func read(value []byte) (entries []entry, err error) {
	text, err := textfile.Read(bytes.NewReader(value), "the value", fsm.MaxSecret)
	if err != nil {
		return nil, errors.New(textfile.Reason(err))
	}

	seen := map[string]bool{}
	for k, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), "\n") {
		line = strings.TrimFunc(line, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' })
		if line == "" || line[0] == '#' {
			continue
		}

		user, password, err := parseLine(line)
		if err != nil {
			return nil, fmt.Errorf("line %d %w", k+1, err)
		}
		if seen[user] {
			return nil, fmt.Errorf("line %d names the user of an earlier line", k+1)
		}
		seen[user] = true
		entries = append(entries, entry{k + 1, user, password})
	}

	if len(entries) == 0 {
		return nil, errors.New("it has no line of USER:PASSWORD")
	}
	return entries, nil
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
