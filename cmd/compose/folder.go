package compose

import (
	"context"
	"path/filepath"
	"slices"
)

// LoadFolder loads the project of the one file in the options, or of the files that COMPOSE_FILE lists instead. Those are relative
// to that file's directory.
func LoadFolder(ctx context.Context, o Options) (*Project, error) {
	p, err := Load(ctx, o)
	if err != nil || listedFiles(p.variables) == nil {
		return p, err
	}

	dir := filepath.Dir(o.Files[0])
	o.Files = listedFiles(p.variables)
	for k, file := range o.Files {
		if !filepath.IsAbs(file) {
			o.Files[k] = filepath.Join(dir, file)
		}
	}
	return Load(ctx, o)
}

// Files returns the paths of the project's first file, and of those that override it.
func (p *Project) Files() []string { return p.options.Files }

// With loads the project again, with another file that overrides the others.
func (p *Project) With(ctx context.Context, file string) (*Project, error) {
	o := p.options
	o.Files = append(slices.Clip(o.Files), file)
	return Load(ctx, o)
}

// HasACME reports whether the project has the cluster's ACME settings.
func (p *Project) HasACME() bool {
	own, _ := p.model.Extensions[extensionKey].(map[string]any)
	return own["acme"] != nil
}

// BuildsItsDirectory reports whether the project's directory is the context of a build.
func (p *Project) BuildsItsDirectory() bool {
	for _, s := range p.model.Services {
		if s.Build != nil && s.Build.Context == p.Dir {
			return true
		}
	}
	return false
}

// Exposure describes how the files let clients reach a service.
type Exposure struct {
	Service, Group string
	// Ports are the container's ports that may serve a route, in order: that of x-paceline.port, or else all that are declared.
	Ports []int
	// Public has the container's port for each port that Docker Compose would open on all addresses.
	Public map[int]int
	// IsRouted is true with x-paceline.hosts or listen, and HasChosenPorts with x-paceline.publish.
	IsRouted, HasChosenPorts bool
	// HasHTTPS is x-paceline.https, and HasOwnCertificate says that it names a secret.
	HasHTTPS, HasOwnCertificate bool
	IsDatabase                  bool
}

// Exposures returns those of the active services, by name. [Translate] reports their mistakes.
func (p *Project) Exposures() (list []Exposure) {
	t := &translation{Project: p}
	for _, name := range p.model.ServiceNames() {
		s := &service{ServiceConfig: p.model.Services[name]}
		t.readServiceExtension(s)
		own, ports := s.extension, t.readPorts(s)

		e := Exposure{
			Service: name, Group: p.groupOf(s.ServiceConfig), Ports: slices.Compact(slices.Sorted(slices.Values(ports.declared))), Public: map[int]int{},
			IsRouted: len(own.Hosts) > 0 || own.Listen != nil, HasChosenPorts: own.Publish != nil,
			HasHTTPS: own.HTTPS, HasOwnCertificate: own.httpsSettings.Secret != "", IsDatabase: isDatabaseImage(s.Image),
		}
		if own.Port != 0 {
			e.Ports = []int{own.Port}
		}
		for _, m := range ports.public {
			e.Public[m.published] = m.target
			e.IsDatabase = e.IsDatabase || slices.Contains(databasePorts, m.target)
		}
		list = append(list, e)
	}
	return list
}
