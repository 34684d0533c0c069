package compose

import (
	"cmp"
	"path"
	"slices"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
)

// Secret is a secret of the cluster whose value the project has.
type Secret struct {
	Name   string
	Source Place
	// Path is the file with the value, relative to the project and with slashes. It need not exist.
	Path string
	// Variable has the Value if there is no file. It need not be set.
	Variable, Value string
	// Service is set if the Variable is one of a service's environment, and the secret belongs to its template.
	Service string
}

func (t *translation) mountSecrets(s *service) {
	for k, use := range s.Secrets {
		target := cmp.Or(use.Target, use.Source)
		if !path.IsAbs(target) {
			target = path.Join("/run/secrets", target)
		}

		t.introduce(t.isNewMount(s, path.Clean(target)), t.at(s, "secrets"), "every user of a container can read its secrets, whatever the mode and owner of their files; they are also in /run/paceline-secrets")

		name := "file." + fsm.Shortened(fsm.Slug(use.Source), 48) // with a dot, it is unlike the usual variables
		if _, isTaken := s.template.Secrets[name]; isTaken {
			name += "." + strconv.Itoa(k)
		}
		if s.template.Secrets == nil {
			s.template.Secrets = map[string]fsm.SecretUse{}
		}
		s.template.Secrets[name] = fsm.SecretUse{Secret: t.secretNamed(use.Source), As: fsm.SecretAsFile, Path: path.Clean(target)}
	}
}

// secretNamed returns the cluster's name for a secret of the project. Any other name is the cluster's already.
func (t *translation) secretNamed(key string) string {
	config, isDefined := t.model.Secrets[key]
	if !isDefined {
		return key
	}

	at := t.documents.at("secrets", key)
	if config.External {
		t.note(at, "the secret %s is the cluster's secret %s", key, fsm.Slug(config.Name))
		return fsm.Slug(config.Name)
	}
	if named, isWritten := t.documents.find([]string{"secrets", key, "name"}); isWritten {
		t.note(named, "secrets.name has no effect unless the secret is external")
	}

	secret := Secret{Name: fsm.Shortened(t.Name+"-"+fsm.Slug(key), maxName), Source: at}
	if config.File == "" {
		secret.Variable, secret.Value = config.Environment, t.variables[config.Environment]
	} else if secret.Path = t.paths[config.File].relative; secret.Path == "" {
		t.refuse(at, "write external: true, and create it with `paceline secret set "+fsm.Slug(key)+"`", "the file of secret %s is outside the project", key)
	}

	k := slices.IndexFunc(t.result.Secrets, func(other Secret) bool { return other.Name == secret.Name })
	if k < 0 {
		t.result.Secrets = append(t.result.Secrets, secret)
	} else if t.result.Secrets[k] != secret {
		t.refuse(at, "rename one of them", "two secrets would both be %s", secret.Name)
	}
	return secret.Name
}

func (t *translation) mountConfigs(s *service) {
	for _, use := range s.Configs {
		config, at := t.model.Configs[use.Source], t.documents.at("configs", use.Source)
		target := path.Join("/", cmp.Or(use.Target, use.Source))

		switch local := t.paths[config.File]; {
		case bool(config.External): // its key is refused
		case config.File == "":
			if _, isSet := t.variables[config.Environment]; config.Environment != "" && !isSet {
				t.refuse(at, "set it in .env or in the shell", "config %s needs the variable %s", use.Source, config.Environment)
			}
			t.mountArtifact(s, at, target, Upload{Name: cmp.Or(fsm.Slug(use.Source), "config"), Content: config.Content})
		case local.kind == pathFile || local.kind == pathAbsent: // whoever uploads it finds that out
			t.mountArtifact(s, at, target, Upload{Name: path.Base(local.relative), Path: local.relative})
		case local.kind == pathDirectory:
			t.mountArtifact(s, at, target, Upload{Path: local.relative})
		case local.kind == pathOutside:
			t.refuse(at, moveInside, "the file of config %s is outside the project", use.Source)
		default:
			t.refuse(at, "name a file", "./%s, the file of config %s, is an empty directory or cannot be read", local.relative, use.Source)
		}
	}
}

func (t *translation) mountArtifact(s *service, at Place, target string, u Upload) {
	t.introduce(t.isNewMount(s, target), at, "uploaded files lose their owners and modes, except for being executable: every user of the container can read them")
	s.template.Files = append(s.template.Files, fsm.FileMount{Path: target, Artifact: t.upload(at, u), File: u.Name})
}
