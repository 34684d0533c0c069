package archive

import (
	"crypto/sha256"
	"encoding/hex"
	"hash"
)

// meter counts and hashes what is written to it.
type meter struct {
	bytes int64
	sum   hash.Hash
}

func newMeter() *meter { return &meter{sum: sha256.New()} }

// Write implements [io.Writer].
func (m *meter) Write(b []byte) (int, error) {
	m.bytes += int64(len(b))
	return m.sum.Write(b)
}

func (m *meter) sha256() string { return hex.EncodeToString(m.sum.Sum(nil)) }
