package agent

import (
	"bytes"
	"context"
	"errors"
	"maps"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/redact"
)

// Secrets opens the values of secrets.
type Secrets interface {
	OpenSecret(ctx context.Context, s *fsm.Secret) ([]byte, error)
}

// start has the driver run the instance, with its token, its links and its secrets.
func (w *worker) start(ctx context.Context, row *fsm.Instance, t *fsm.Template) (driver.Status, error) {
	if w.once != nil {
		t = w.once.Template(t)
	}
	spec := w.withLinks(w.withToken(w.withCron(driver.SpecOf(row, t))))
	spec = withInnerProbe(spec, t)
	spec.ArtifactDir, spec.Mounts, spec.Binds = w.artifactDir, w.mounts, w.binds
	spec.Console = w.console()
	if w.once != nil {
		spec.RunUser = w.once.User
	}
	spec.Loopback = w.once == nil && w.agent.cfg.Cluster.State().IsReachedThroughNode(row)
	spec.PublishExposed = w.once == nil && w.agent.publishesExposed(row.Group, t)
	spec.KeepsImageVolumes = w.once == nil && w.agent.keepsImageVolumes(row.Group, t)
	spec = w.agent.withUsers(spec)
	if len(spec.Mounts.Volumes) != len(t.Volumes) { // the version was not in the state when the launch began
		return driver.Status{}, fsm.Errorf(fsm.Unavailable, "instance", w.id, "has not got its volumes")
	}
	if len(spec.Binds) != len(t.Files) {
		return driver.Status{}, fsm.Errorf(fsm.Unavailable, "instance", w.id, "has not got its files")
	}
	if err := w.agent.addRegistryLogin(ctx, &spec, t); err != nil {
		return driver.Status{}, err
	}
	extra := w.agent.addExtraEnvironment(&spec)
	values, err := w.addSecrets(ctx, &spec, t)
	if err != nil {
		return driver.Status{}, err
	}
	values = append(values, extra...)
	spec = w.withTurnSecret(spec, row)
	spec = w.withoutProxyForKeys(spec)
	st, err := w.driver.Start(ctx, spec)
	w.notBegun = provesNotBegun(t.Driver, err)
	return st, maskError(err, redact.New(append(values, []byte(spec.RegistryLogin))...))
}

// addRegistryLogin gives the driver the login for the template's image. It is always the secret's
// newest value, also after a rollback: the registry may have revoked the earlier ones.
func (a *Agent) addRegistryLogin(ctx context.Context, s *driver.Spec, t *fsm.Template) error {
	if t.RegistrySecret == "" || t.Artifact != "" {
		return nil
	}
	if a.cfg.Secrets == nil {
		return fsm.Errorf(fsm.Unavailable, "template", t.Name, "uses a registry secret, which this node cannot decrypt")
	}

	row, err := a.cfg.Cluster.State().Secrets.Lookup(t.RegistrySecret)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	login, err := a.cfg.Secrets.OpenSecret(ctx, row)
	s.RegistryLogin = string(login)
	return err
}

// maskError masks secrets in the error of a launch: an engine or a provisioner may quote its request.
func maskError(err error, m *redact.Masker) error {
	if err == nil {
		return nil
	}

	masked := m.Text(err.Error())
	if masked == err.Error() {
		return err
	}

	safe := fsm.Errorf(fsm.KindOf(err), "", "", "%s", masked)
	if errors.Is(err, driver.ErrUnknownLaunch) {
		return driver.UnknownLaunch(safe)
	}
	return safe
}

// addSecrets gives the instance the secrets of its template, and returns their values. They are in
// its own process and files only: no record and no log has them in plain text.
func (w *worker) addSecrets(ctx context.Context, s *driver.Spec, t *fsm.Template) ([][]byte, error) {
	rows, values, err := w.openSecrets(ctx, s, t)
	if len(rows) > 0 {
		w.agent.saveSecrets(w.id, rows)
	}
	return values, err
}

// openSecrets puts the secrets of a template into a spec, and returns their rows and values.
func (w *worker) openSecrets(ctx context.Context, s *driver.Spec, t *fsm.Template) (rows []*fsm.Secret, values [][]byte, err error) {
	if len(t.Secrets) == 0 {
		return nil, nil, nil
	}
	if w.agent.cfg.Secrets == nil {
		return nil, nil, fsm.Errorf(fsm.Unavailable, "template", t.Name, "uses secrets, which this node cannot decrypt")
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout) // others wait for their turn to start
	defer cancel()
	env := map[string]string{}
	maps.Copy(env, s.Environment)
	s.Environment, s.Files, s.FilePaths = env, map[string][]byte{}, map[string]string{}
	for as, use := range t.Secrets {
		row, err := w.agent.cfg.Cluster.State().SecretFor(w.rowOrEmpty(), use.Secret)
		if err != nil {
			return nil, nil, err
		}
		value, err := w.agent.cfg.Secrets.OpenSecret(ctx, row)
		if err != nil {
			return nil, nil, err
		}
		rows = append(rows, row)
		values = append(values, value)
		switch {
		case use.Path != "":
			s.Files[as], s.FilePaths[as] = value, use.Path
		case use.InFile():
			s.Files[as] = value
		case bytes.IndexByte(value, 0) >= 0:
			return nil, nil, errNotAVariable(use.Secret, as, value)
		default:
			env[as] = string(textfile.TrimLineEnd(value)) // a file of one line ends in one
		}
	}
	return rows, values, nil
}

// errNotAVariable explains why a value with a NUL byte cannot be in the environment.
func errNotAVariable(secret, variable string, value []byte) error {
	if textfile.IsUTF16(value) {
		return fsm.Errorf(fsm.Invalid, "secret", secret, "looks like UTF-16, so it cannot be passed as variable %s; save it as UTF-8 and set the secret again", variable)
	}
	return fsm.Errorf(fsm.Invalid, "secret", secret, "contains a NUL byte, so it cannot be passed as variable %s; pass it as a file, or, if it is text, save it as UTF-8 and set the secret again", variable)
}
