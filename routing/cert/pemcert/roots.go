package pemcert

import (
	"errors"
	"strings"
)

// ParseRoots reads a file of CA certificates, and returns them in canonical PEM.
func ParseRoots(data []byte) ([]byte, error) {
	blocks, err := readBlocks(data)
	if err != nil {
		return nil, err
	}
	for _, block := range blocks {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") {
			return nil, errors.New("there is a private key; supply only the CA's certificates")
		}
	}

	roots, err := readCertificates(blocks)
	if err != nil {
		return nil, err
	}
	if len(roots) == 0 {
		return nil, errors.New("there is no certificate in PEM; convert DER with: openssl x509 -inform der -in FILE")
	}
	return encode(roots), nil
}
