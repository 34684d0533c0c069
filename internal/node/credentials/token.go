package credentials

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/node/config"
	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// fileLocalToken is the file in the data directory by which programs of the same user are
// admins at this node.
const fileLocalToken = "admin.json"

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

func replaceLink(to, link string) error {
	next := link + "." + rand.Text()[:6]
	return errors.Join(os.Symlink(to, next), os.Rename(next, link)) //archtest:ok a link that each start makes again
}
