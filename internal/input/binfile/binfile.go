// Package binfile recognizes the platform of an executable or a native library.
package binfile

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"io"
	"os"
	"strings"
)

// headSize is how many bytes tell the platform.
const headSize = 20

// Processors by their numbers in ELF, read as little-endian, and in Mach-O.
var (
	elfMachines  = map[uint16]string{3: "386", 21: "ppc64le", 22 << 8: "s390x", 40: "arm", 62: "amd64", 183: "arm64", 243: "riscv64", 258: "loong64"}
	machMachines = map[byte]string{7: "amd64", 12: "arm64"}
)

// Platform returns the platform of a binary, such as linux/amd64, from its first bytes; "" for other files.
// The rows of artifacts store the result.
func Platform(head []byte) string {
	switch {
	case len(head) < headSize:
	case bytes.HasPrefix(head, []byte("\x7fELF")):
		return "linux/" + cmp.Or(elfMachines[binary.LittleEndian.Uint16(head[18:])], "unknown")
	case bytes.HasPrefix(head, []byte("\xcf\xfa\xed\xfe")):
		return "darwin/" + cmp.Or(machMachines[head[4]], "unknown")
	case bytes.HasPrefix(head, []byte("MZ\x90\x00")):
		return "windows"
	}
	return ""
}

// PlatformOf is [Platform] for the file at a path, and "" if that cannot be read. For a universal binary of macOS, it returns darwin.
func PlatformOf(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // opening a pipe would block
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close() //nolint:errcheck // it was only read

	head, _ := io.ReadAll(io.LimitReader(f, headSize))
	if bytes.HasPrefix(head, []byte("\xca\xfe\xba\xbe")) {
		return "darwin"
	}
	return Platform(head)
}

// RunsOn reports whether a binary for one platform, which may be a system alone, runs on another.
func RunsOn(built, platform string) bool {
	return built == platform || strings.HasPrefix(platform, built+"/")
}
