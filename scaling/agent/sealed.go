package agent

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// Output must be masked with the values that the instance was given. The state has only the
// present ones, and instances outlive this process. So each launch saves the rows of its secrets,
// still encrypted, in a file named after the instance, for as long as the instance has a row.

// errSecretsUnknown is the error for an instance that an earlier release or another node has launched.
var errSecretsUnknown = errors.New("this node has no record of the values that it was launched with")

// saveSecrets records the secrets of a launch. Without the record, output is withheld; that is no
// reason to fail the launch.
func (a *Agent) saveSecrets(id string, rows []*fsm.Secret) {
	if a.cfg.SecretsDir == "" || driver.CheckID(id) != nil {
		return
	}

	content, err := json.Marshal(rows)
	if err == nil {
		err = os.MkdirAll(a.cfg.SecretsDir, 0o700)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(a.cfg.SecretsDir, id), content, 0o600) //archtest:ok a power cut also ends the instance
	}
	if err != nil {
		a.log.Warn("cannot record which secrets an instance gets; its logs will be masked with their current values", "instance", id, "error", err)
	}
}

// secretsOf returns the secret values that an instance was launched with.
func (a *Agent) secretsOf(ctx context.Context, id string) ([][]byte, error) {
	rows, err := a.savedSecrets(id)
	if errors.Is(err, errSecretsUnknown) && hasNoSecrets(a.cfg.Cluster.State(), id) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return a.openRows(ctx, rows)
}

// openRows decrypts secrets. A node that cannot decrypt any has given none to an instance.
func (a *Agent) openRows(ctx context.Context, rows []*fsm.Secret) (values [][]byte, err error) {
	if a.cfg.Secrets == nil {
		return nil, nil
	}

	for _, row := range rows {
		value, err := a.cfg.Secrets.OpenSecret(ctx, row)
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	return values, nil
}

func (a *Agent) savedSecrets(id string) (rows []*fsm.Secret, err error) {
	if a.cfg.SecretsDir == "" || a.cfg.Secrets == nil || driver.CheckID(id) != nil {
		return nil, errSecretsUnknown
	}

	content, err := os.ReadFile(filepath.Join(a.cfg.SecretsDir, id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errSecretsUnknown
	}
	if err != nil {
		return nil, err
	}

	if json.Unmarshal(content, &rows) != nil { // a power cut has damaged it
		return nil, errSecretsUnknown
	}
	return rows, nil
}

// currentSecrets returns the secrets that an instance or a run would get today, as far as a state has them.
func currentSecrets(s *fsm.State, id string) (rows []*fsm.Secret) {
	instance, err := s.InstanceOrRun(id)
	if err != nil {
		return nil
	}
	t, err := s.TemplateAt(instance.Template, instance.Version)
	if err != nil {
		return nil
	}

	for _, use := range t.Secrets {
		if row, err := s.SecretFor(instance, use.Secret); err == nil {
			rows = append(rows, row)
		}
	}
	return rows
}

// hasNoSecrets reports whether a state proves that an instance or a run was given no secrets.
func hasNoSecrets(s *fsm.State, id string) bool {
	row, err := s.InstanceOrRun(id)
	if err != nil {
		return false
	}
	t, err := s.TemplateAt(row.Template, row.Version)
	return err == nil && len(t.Secrets) == 0
}

// pruneSecrets removes the records of instances that the state has forgotten.
func (a *Agent) pruneSecrets(s *fsm.State) {
	if a.cfg.SecretsDir == "" {
		return
	}

	files, _ := os.ReadDir(a.cfg.SecretsDir) // the first launch creates it
	for _, file := range files {
		id := file.Name()
		if a.rowOf(s, id) != nil || a.worker(id) != nil {
			continue
		}
		if err := os.Remove(filepath.Join(a.cfg.SecretsDir, id)); err != nil {
			a.log.Warn("cannot remove the record of a terminated instance's secrets", "instance", id, "error", err)
		}
	}
}
