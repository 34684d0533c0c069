package credentials

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/durable"
	"github.com/pacelinehq/paceline/internal/sys/fileowner"
)

// fileLocalToken is the file in the data directory by which programs of the same user are
// admins at this node.
const fileLocalToken = "admin.json"

// maxLocalToken bounds that file, in bytes.
const maxLocalToken = 4096

// NewLocalToken makes the token that this process takes from programs of its machine. It is
// written where the command line looks: beside the data, with a link to it that is found
// by the address of the API.
func NewLocalToken(c *config.Config, log *slog.Logger) (string, error) {
	own := client.Credentials{Endpoints: []string{"http://" + c.LocalAPI()}, Token: "pln_" + rand.Text() + rand.Text()}
	b, err := json.Marshal(own)
	if err != nil {
		return "", err
	}
	path := filepath.Join(c.DataDir, fileLocalToken)
	if err := durable.WriteFile(path, append(b, '\n')); err != nil {
		return "", fsm.Errorf(fsm.Unavailable, "data directory", c.DataDir, "is not writable: %v", err)
	}
	if link, err := client.LocalCredentials(c.LocalAPI()); err == nil {
		err = errors.Join(os.MkdirAll(filepath.Dir(link), 0o700), replaceLink(path, link))
		if err != nil {
			log.Debug("cannot link the local token; the CLI will not find it automatically", "error", err)
		}
	}
	return own.Token, nil
}

// KeepLocalToken returns the token that the node's last process has written, if it is for the same API, and otherwise a new one.
func KeepLocalToken(c *config.Config, log *slog.Logger) (string, error) {
	kept, owner, err := ReadLocalToken(c.DataDir)
	if err != nil || owner != os.Geteuid() || !slices.Equal(kept.Endpoints, []string{"http://" + c.LocalAPI()}) {
		return NewLocalToken(c, log)
	}
	return kept.Token, nil
}

// ReadLocalToken returns the token of a data directory, and the user who owns its file. Root may read a directory
// that belongs to the node's user, so the file must be a regular one.
func ReadLocalToken(dataDir string) (_ client.Credentials, owner int, _ error) {
	var own client.Credentials
	path := filepath.Join(dataDir, fileLocalToken)
	f, err := os.OpenFile(path, os.O_RDONLY|noFollow, 0)
	if err != nil {
		return own, 0, err
	}
	defer f.Close() //nolint:errcheck // only read

	info, err := f.Stat()
	if err != nil {
		return own, 0, err
	}
	if !info.Mode().IsRegular() || json.NewDecoder(io.LimitReader(f, maxLocalToken)).Decode(&own) != nil || own.Token == "" {
		return own, 0, fmt.Errorf("%s does not hold a node's token", path)
	}
	owner, _, _ = fileowner.Of(info)
	return own, owner, nil
}

func replaceLink(to, link string) error {
	next := link + "." + rand.Text()[:6]
	return errors.Join(os.Symlink(to, next), os.Rename(next, link)) //archtest:ok a link that each start makes again
}
