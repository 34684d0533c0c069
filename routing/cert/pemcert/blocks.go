package pemcert

import (
	"bytes"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

var (
	boundary = regexp.MustCompile(`-----(BEGIN|END) ([A-Z0-9 #]{1,40})-----`)

	errEncrypted = errors.New("the private key is encrypted; decrypt it with: openssl pkey -in KEY -out PLAIN")
)

// readBlocks returns the PEM blocks of a text, and ignores what is between them.
func readBlocks(data []byte) ([]pem.Block, error) {
	// All that matters is ASCII, so dropping the zero bytes of UTF-16 decodes it, also in a part of joined files.
	text := string(bytes.ReplaceAll(data, []byte{0}, nil))

	var blocks []pem.Block
	marks := boundary.FindAllStringSubmatchIndex(text, -1)
	for ; len(marks) > 0; marks = marks[2:] {
		number := len(blocks) + 1
		begin := marks[0]
		label := text[begin[4]:begin[5]]
		if text[begin[2]:begin[3]] != "BEGIN" {
			return nil, fmt.Errorf("PEM block %d has no BEGIN line; copy the file again", number)
		}
		if len(marks) == 1 || text[marks[1][0]:marks[1][1]] != "-----END "+label+"-----" {
			return nil, fmt.Errorf("PEM block %d has no END line; copy the file again", number)
		}

		body := text[begin[1]:marks[1][0]]
		if label == "ENCRYPTED PRIVATE KEY" || strings.Contains(body, "4,ENCRYPTED") {
			return nil, errEncrypted
		}

		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(body), ""))
		if err != nil {
			return nil, fmt.Errorf("PEM block %d is not valid base64; copy the file again", number)
		}
		blocks = append(blocks, pem.Block{Type: label, Bytes: der})
	}
	return blocks, nil
}
