// Package redact masks secret values in the output of programs.
//
// It finds a value as it is, line by line, and in the encodings in which programs commonly print
// one: in a URL, in a quoted string, and in base64. This guards against accidents, such as a
// connection string in a stack trace. A program that wants to reveal a secret always can.
package redact

import (
	"encoding/base64"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Mask replaces a secret value.
const Mask = "[secret]"

// minLength is the length of the shortest text that is masked. Masking "1" or "on" would garble
// the output, and the gaps would reveal the value.
const minLength = 4

// tokenPattern matches the API tokens of instances and of users, and the secrets of turns.
var tokenPattern = regexp.MustCompile(`pli_[\w-]{24,}|pl_[a-z0-9-]+_[\w-]{43,}|plturn_[0-9a-f]{32}`)

// unfinishedToken matches the beginning of a token, or of a turn's secret, at the end of a text.
var unfinishedToken = regexp.MustCompile(`\b(pli|plturn|pl_[a-z0-9-]+)_[\w-]*$`)

// maxToken exceeds the length of every token.
const maxToken = 256

// Masker masks some secret values, and all API tokens.
type Masker struct {
	// forms are the texts to look for.
	forms []string
}

// New returns a masker for secret values.
func New(values ...[]byte) *Masker {
	var forms []string
	for _, raw := range values {
		value := strings.TrimSpace(string(raw))
		if len(value) < minLength {
			continue
		}

		forms = append(forms, encodings(value)...)
		for line := range strings.Lines(value) {
			forms = append(forms, strings.TrimSpace(line))
		}
		if u, err := url.Parse(value); err == nil {
			password, _ := u.User.Password()
			forms = append(forms, encodings(password)...)
		}
	}

	forms = slices.DeleteFunc(forms, func(form string) bool { return len(form) < minLength })
	slices.Sort(forms)
	return &Masker{forms: slices.Compact(forms)}
}

func encodings(value string) []string {
	query := url.QueryEscape(value)
	percent := strings.ReplaceAll(query, "+", "%20")
	inJSON, _ := json.Marshal(value) // a string always encodes
	unquote := func(quoted string) string { return quoted[1 : len(quoted)-1] }

	forms := []string{
		value,
		query, percent, strings.ReplaceAll(percent, "%2F", "/"), url.PathEscape(value), url.User(value).String(),
		unquote(string(inJSON)), unquote(strconv.Quote(value)), unquote(strconv.QuoteToASCII(value)),
	}
	forms = append(forms, pythonReprs(value)...)
	for offset := range 3 {
		forms = append(forms, base64Within(base64.RawStdEncoding, value, offset), base64Within(base64.RawURLEncoding, value, offset))
	}
	return forms
}

// base64Within returns the characters that depend only on a value, when it is encoded at an offset
// within a longer text, as a password is in an Authorization header.
func base64Within(enc *base64.Encoding, value string, offset int) string {
	encoded := enc.EncodeToString(append(make([]byte, offset), value...))
	from := (8*offset + 5) / 6
	to := 8 * (offset + len(value)) / 6
	return encoded[from:max(from, to)]
}

// Text returns a text with its secrets masked.
func (m *Masker) Text(text string) string { return render(text, m.find(text)) }

// Tail returns text[from:] with its secrets masked, also one that begins before from. The text may
// have been cut off, so the beginning of a secret at its end is masked as well.
func (m *Masker) Tail(text string, from int) string {
	secret := m.find(text)
	m.markUnfinished(text, secret)
	return render(text[from:], secret[from:])
}

// Reach returns how many bytes must precede a part of a text for all its secrets to be found.
func (m *Masker) Reach() int {
	reach := maxToken
	for _, form := range m.forms {
		reach = max(reach, len(form))
	}
	return reach
}

// Overwrite is [Masker.Tail] with a mask that keeps the length and the line ends: each other byte of
// a secret becomes "*". If the text's beginning is cut off, the end of a secret there is masked as well.
func (m *Masker) Overwrite(text string, from int, isCut bool) []byte {
	secret := m.find(text)
	m.markUnfinished(text, secret)
	if isCut {
		m.markRemainder(text, secret)
	}

	out := []byte(text[from:])
	for k, b := range out {
		if secret[from+k] && b != '\n' && b != '\r' {
			out[k] = '*'
		}
	}
	return out
}

// markUnfinished marks the beginning of a secret at the end of a text.
func (m *Masker) markUnfinished(text string, secret []bool) {
	token := unfinishedToken.FindString(text[max(0, len(text)-maxToken):])
	mark(secret[len(text)-len(token):])

	for _, form := range m.forms {
		for n := min(len(form)-1, len(text)); n >= minLength; n-- {
			if strings.HasSuffix(text, form[:n]) {
				mark(secret[len(text)-n:])
				break
			}
		}
	}
}

// markRemainder marks the end of a secret at the beginning of a text.
func (m *Masker) markRemainder(text string, secret []bool) {
	for _, form := range m.forms {
		for n := min(len(form)-1, len(text)); n >= minLength; n-- {
			if strings.HasPrefix(text, form[len(form)-n:]) {
				mark(secret[:n])
				break
			}
		}
	}
}

// find reports for each byte of a text whether it is part of a secret. Marking before replacing
// keeps one secret from hiding the rest of another that overlaps it.
func (m *Masker) find(text string) []bool {
	secret := make([]bool, len(text))
	for _, span := range tokenPattern.FindAllStringIndex(text, -1) {
		mark(secret[span[0]:span[1]])
	}

	for _, form := range m.forms {
		for end := 0; ; {
			skipped := strings.Index(text[end:], form)
			if skipped < 0 {
				break
			}
			end += skipped + len(form)
			mark(secret[end-len(form) : end])
		}
	}
	return secret
}

func mark(span []bool) {
	for k := range span {
		span[k] = true
	}
}

// render replaces each run of secret bytes by one mask.
func render(text string, secret []bool) string {
	var out strings.Builder
	for k := range len(text) {
		switch {
		case !secret[k]:
			out.WriteByte(text[k])
		case k == 0 || !secret[k-1]:
			out.WriteString(Mask)
		}
	}
	return out.String()
}
