// Package logins keeps the user's logins, each in a file of its own, and reaches the API of a login through SSH.
package logins

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

// Default is the name of the login that `paceline login URL` saves without --cluster. No cluster can have this name.
const Default = fsm.NoClusterName

const (
	extension = ".json"
	maxFile   = 64 << 10
)

// Login is how the user reaches one cluster: at its Endpoints, or through its Machines.
type Login struct {
	// Name is the cluster's own name, or [Default].
	Name string `json:"-"`
	client.Credentials
	Machines []Machine `json:"machines,omitempty"`
}

// CheckName refuses a name that no cluster can have.
func CheckName(name string) error {
	if !fsm.ValidName(name) || name == Default {
		return exit.Usagef("%q cannot be the name of a cluster", name).
			WithHint("use lower-case letters, digits and dashes, such as production; the name " + Default + " is reserved")
	}
	return nil
}

// HasNodes reports whether the login knows the nodes of its machines, as one from `paceline cluster create` does.
func (l *Login) HasNodes() bool {
	return slices.ContainsFunc(l.Machines, func(m Machine) bool { return m.Node != "" })
}

// Command returns the command line that makes the login again.
func (l *Login) Command() string {
	if l.HasNodes() {
		words := []string{"paceline", "cluster", "create", l.Name}
		for _, m := range l.Machines {
			words = append(words, m.SSH.String())
		}
		return strings.Join(words, " ")
	}

	words := []string{"paceline", "login"}
	for _, m := range l.Machines {
		words = append(words, ssh.Scheme+m.SSH.String())
	}
	if len(l.Machines) == 0 {
		words = append(words, l.Endpoints[0])
	}
	if l.Name != Default {
		words = append(words, "--cluster", l.Name)
	}
	return strings.Join(words, " ")
}

// Store is where a user's logins are. Without a home directory it is empty, and cannot be written.
type Store struct {
	defaultFile, dir string
	err              error
}

// StoreOf returns the store of an environment. PACELINE_LOGIN_FILE moves all of it.
func StoreOf(getenv func(string) string) Store {
	if path := getenv("PACELINE_LOGIN_FILE"); path != "" {
		return Store{defaultFile: path, dir: path + ".d"}
	}

	home, err := os.UserConfigDir()
	if err != nil {
		return Store{err: err}
	}
	return Store{defaultFile: filepath.Join(home, "paceline", "login.json"), dir: filepath.Join(home, "paceline", "logins")}
}

// Dir returns the directory of the named logins, or "" if there can be none. Only its files NAME.json are logins.
func (s Store) Dir() string { return s.dir }

// Path returns the file of a login.
func (s Store) Path(name string) (string, error) {
	if name == Default {
		return s.defaultFile, s.err
	}
	return filepath.Join(s.dir, name+extension), cmp.Or(s.err, CheckName(name))
}

// Names returns the sorted names of the logins, including those that cannot be read. It omits a [Default] login without endpoints.
func (s Store) Names() (names []string, err error) {
	if s.err != nil {
		return nil, nil
	}

	if l, err := s.Get(Default); !errors.Is(err, fs.ErrNotExist) && (err != nil || len(l.Endpoints) > 0) {
		names = append(names, Default)
	}

	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, exit.Usagef("cannot list your logins: %v", err)
	}
	for _, entry := range entries {
		name, isJSON := strings.CutSuffix(entry.Name(), extension)
		if isJSON && CheckName(name) == nil {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names, nil
}

// Get reads a login. Its error is [fs.ErrNotExist] if there is none.
func (s Store) Get(name string) (*Login, error) {
	if s.err != nil {
		return nil, fs.ErrNotExist
	}
	path, err := s.Path(name)
	if err != nil {
		return nil, err
	}

	l := &Login{Name: name}
	err = l.read(path)
	switch {
	case err == nil:
		return l, nil
	case errors.Is(err, fs.ErrNotExist):
		return nil, err
	case name == Default:
		return nil, exit.Usagef("cannot read %s: %v; run `paceline logout` to remove it", path, err)
	}
	return nil, exit.Usagef("cannot read %s: %v; run `paceline logout --cluster %s` to remove it", path, err, name)
}

func (l *Login) read(path string) error {
	text, err := textfile.ReadFile(path, maxFile)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, l); err != nil {
		return err
	}
	return l.Check()
}

// Check refuses a named login that leads nowhere, because a client without endpoints would use the node on this machine.
func (l *Login) Check() error {
	if l.Name != Default && len(l.Endpoints)+len(l.Machines) == 0 {
		return errors.New("the login has neither endpoints nor machines")
	}
	return checkMachines(l.Machines)
}

// Save creates or updates a login. A named login may have the only copy of an admin's token, so Save refuses to replace one that it
// cannot read, that is of another cluster, or that knows the nodes while the new one does not.
func (s Store) Save(l *Login) error {
	path, err := s.Path(l.Name)
	if err != nil {
		return err
	}
	if l.Name == Default {
		return l.SaveAt(path)
	}

	old, err := s.Get(l.Name)
	logout := "if you no longer need that login, remove it: paceline logout --cluster " + l.Name
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case old.Cluster != "" && old.Cluster != l.Cluster:
		return exit.Usagef("you are logged in to another cluster named %s (ID %s)", l.Name, old.Cluster).WithHint(logout)
	case old.HasNodes() && !l.HasNodes():
		return exit.Usagef("this would replace your login %s from `paceline cluster create`, which manages the machines", l.Name).
			WithHint("to keep a second login, set PACELINE_LOGIN_FILE to another path; " + logout)
	}
	return l.SaveAt(path)
}

// SaveAt writes the login to a file that only the user may read.
func (l *Login) SaveAt(path string) error {
	if err := l.Check(); err != nil {
		return err
	}
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}

	if err := userfile.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return exit.AsWriteFailure(userfile.Write(path, userfile.Login, append(text, '\n')))
}

// Remove deletes a login, if it exists.
func (s Store) Remove(name string) error {
	path, err := s.Path(name)
	if err != nil {
		return err
	}

	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
