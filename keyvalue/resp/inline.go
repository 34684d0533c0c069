package resp

import (
	"bytes"
	"encoding/hex"
	"strings"
)

const (
	inlineSpace   = " \t\r\n\v\f"
	errUnbalanced = errProtocol("unbalanced quotes in request")
)

// splitInline splits a command that is typed as a line. Its arguments may be quoted as in redis-cli.
func splitInline(line []byte) (args [][]byte, err error) {
	for {
		line = bytes.TrimLeft(line, inlineSpace)
		if len(line) == 0 {
			return args, nil
		}

		end := bytes.IndexAny(line, " \t\r\n\"'")
		if end < 0 {
			end = len(line)
		}
		arg := line[:end:end]
		line = line[end:]

		if len(line) > 0 && (line[0] == '"' || line[0] == '\'') {
			arg, line, err = appendQuoted(arg, line[1:], line[0])
			if err != nil {
				return nil, err
			}
		}
		args = append(args, arg)
	}
}

// appendQuoted appends the text up to the closing quote, which must end the argument.
func appendQuoted(arg, text []byte, quote byte) (whole, rest []byte, err error) {
	for len(text) > 0 && text[0] != quote {
		c, size := unescape(text, quote)
		arg = append(arg, c)
		text = text[size:]
	}

	if len(text) == 0 || (len(text) > 1 && strings.IndexByte(inlineSpace, text[1]) < 0) {
		return nil, nil, errUnbalanced
	}
	return arg, text[1:], nil
}

// unescape returns the first byte of quoted text, and how many bytes spell it. Single quotes have only \'.
func unescape(text []byte, quote byte) (c byte, size int) {
	if text[0] != '\\' || len(text) == 1 || (quote == '\'' && text[1] != quote) {
		return text[0], 1
	}

	if text[1] == 'x' && len(text) >= 4 {
		if decoded, err := hex.AppendDecode(nil, text[2:4]); err == nil {
			return decoded[0], 4
		}
	}
	if i := strings.IndexByte("nrtba", text[1]); i >= 0 {
		return "\n\r\t\b\a"[i], 2
	}
	return text[1], 2
}
