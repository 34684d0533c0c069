//go:build linux

package volumecopy

import (
	"encoding/binary"
	"encoding/json"
	"time"

	"github.com/zeebo/xxh3"
)

// The sizes of the protocol. Both ends must agree on blockSize and must accept the others.
const (
	hashSize = 16
	// chunkSize is how much one system call reads.
	chunkSize = 256 << 10
	// windowSize is how much of a file one request compares.
	windowSize = 8 << 20
	// responseData is the amount of data after which a response ends; it may be exceeded by a chunk.
	responseData = 1 << 20
	// maxRanges is how many files one request reads.
	maxRanges = 128
	// A page of a listing ends at pageEntries, or after pageBytes or pageTime.
	pageEntries = 512
	pageBytes   = 1 << 20
	pageTime    = time.Second
)

// request has exactly one of its fields.
type request struct {
	List *listRequest `json:"list,omitempty"`
	Read []fileRange  `json:"read,omitempty"`
}

// detail is how much a listing finds out about each file.
type detail string

const (
	// detailStamps leaves out attributes and the targets of links.
	detailStamps detail = "stamps"
	detailFull   detail = "full"
	// detailChecked also proves that each file can be opened.
	detailChecked detail = "checked"
)

// listRequest asks for the next page of a walk. Page 0 begins a walk, and ends the one before.
type listRequest struct {
	Walk   uint64 `json:"walk"`
	Page   int    `json:"page"`
	Detail detail `json:"detail"`
}

// listResponse has entries in preorder: each directory is followed by all that is in it.
type listResponse struct {
	Entries []entry `json:"entries"`
	Done    bool    `json:"done,omitempty"`
}

// fileRange asks for the blocks from Offset to Until that differ from Hashes. Blocks beyond Hashes differ.
// The response may report a hole that goes on up to End.
type fileRange struct {
	Path   []byte `json:"path"`
	Inode  uint64 `json:"inode"`
	Offset int64  `json:"offset"`
	Until  int64  `json:"until"`
	End    int64  `json:"end"`
	Hashes []byte `json:"hashes,omitempty"`
}

// rangeResult responds to a [fileRange]. A response has results for the first ranges of its request, at least one,
// followed by the data of their runs.
type rangeResult struct {
	// Gone says that the path no longer names this file.
	Gone bool `json:"gone,omitempty"`
	// Stamp is the file's when it was read. If Settled, any later write changes it.
	Stamp   uint64 `json:"stamp,omitempty"`
	Settled bool   `json:"settled,omitempty"`
	// Next is where the result ends. What no run covers before it is equal at both ends.
	Next int64 `json:"next,omitempty"`
	Runs []run `json:"runs,omitempty"`
}

// run is a hole, or adjacent blocks that differ.
type run struct {
	Offset int64 `json:"o"`
	Length int64 `json:"l"`
	Hole   bool  `json:"h,omitempty"`
}

func (r run) end() int64 { return r.Offset + r.Length }

// encode makes a message: the checksum of the rest, the length of the header, the header as JSON, and data.
func encode(header any, data []byte) ([]byte, error) {
	text, err := json.Marshal(header)
	if err != nil {
		return nil, err
	}

	message := make([]byte, hashSize, hashSize+4+len(text)+len(data))
	message = binary.BigEndian.AppendUint32(message, uint32(len(text)))
	message = append(message, text...)
	message = append(message, data...)

	sum := hashOf(message[hashSize:])
	copy(message, sum[:])
	return message, nil
}

// decode checks a message, fills in its header and returns its data.
func decode(message []byte, header any) (data []byte, err error) {
	if len(message) < hashSize+4 || hashOf(message[hashSize:]) != [hashSize]byte(message) {
		return nil, errMalformed("its checksum is wrong")
	}

	length := int64(binary.BigEndian.Uint32(message[hashSize:]))
	rest := message[hashSize+4:]
	if length > int64(len(rest)) || json.Unmarshal(rest[:length], header) != nil {
		return nil, errMalformed("its header cannot be decoded")
	}
	return rest[length:], nil
}

func hashOf(data []byte) [hashSize]byte { return xxh3.Hash128(data).Bytes() }
