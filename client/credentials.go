package client

import (
	"encoding/json"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// Credentials are how a cluster is reached, as they stand in a file.
type Credentials struct {
	// Endpoints are base URLs of nodes.
	Endpoints []string `json:"endpoints"`
	Token     string   `json:"token"`
	// Cluster is the ID of the cluster, if it is known.
	Cluster string `json:"cluster,omitempty"`
}

const maxCredentials = 64 << 10

// ReadCredentials reads a file of credentials.
func ReadCredentials(path string) (c Credentials, err error) {
	f, err := os.Open(path) // callers may test its error with os.IsNotExist
	if err != nil {
		return c, err
	}
	defer func() { _ = f.Close() }()

	b, err := textfile.Read(f, path, maxCredentials)
	if err != nil {
		return c, err
	}
	return c, json.Unmarshal(b, &c)
}

// LocalCredentials returns the file in which the user's node at an address of this machine
// keeps its own. It is a link to admin.json in the node's data directory.
func LocalCredentials(addr string) (path string, err error) {
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "paceline", "api", addr+".json"), err
}

// localTokens are those of the nodes of this machine that the user may read. Each start of
// a node brings a new one.
type localTokens struct {
	mu     sync.Mutex
	byBase map[string]string
}

// of returns the token for a base URL, "" if there is none. With again set it looks for a
// newer one than before.
func (l *localTokens) of(base string, again bool) string {
	_, addr, _ := strings.Cut(base, "://")
	if !isLocal(addr) {
		return ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if token, known := l.byBase[base]; known && !again {
		return token
	}
	if l.byBase == nil {
		l.byBase = map[string]string{}
	}
	l.byBase[base] = findLocal(addr)
	return l.byBase[base]
}

// findLocal looks where nodes keep their credentials: by the address, and in the data
// directories that nodes usually have.
func findLocal(addr string) string {
	if port, is := strings.CutPrefix(addr, "localhost"); is {
		addr = "127.0.0.1" + port
	}
	link, _ := LocalCredentials(addr) // without a home directory there is none
	files := []string{link, "/var/lib/paceline/admin.json"}
	if dir := os.Getenv("PACELINE_DATA_DIR"); dir != "" {
		files = append([]string{filepath.Join(dir, "admin.json")}, files...)
	}
	for _, file := range files {
		if c, err := ReadCredentials(file); err == nil && slices.Contains(c.Endpoints, "http://"+addr) {
			return c.Token
		}
	}
	return ""
}

// isLocal reports whether an address is on loopback.
func isLocal(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = addr
	}
	ip, _ := netip.ParseAddr(strings.Trim(host, "[]"))
	return host == "localhost" || ip.IsLoopback()
}
