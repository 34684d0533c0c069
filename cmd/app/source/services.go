package source

import (
	"io"
	"path/filepath"
	"slices"

	"github.com/pacelinehq/paceline/cmd/app/flow"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// ReadServices returns the services with turns of some folders, in their order. It needs neither their programs nor their secrets.
func ReadServices(paths []string) (services []flow.Service, err error) {
	for _, path := range paths {
		found, err := readServices(path)
		if err != nil {
			return nil, err
		}

		for _, s := range found {
			if slices.ContainsFunc(services, func(other flow.Service) bool { return other.Group.Name == s.Group.Name }) {
				return nil, exit.Usagef("two folders have group %s", s.Group.Name).WithHint("name each folder once")
			}
			services = append(services, s)
		}
	}
	return services, nil
}

// readServices returns those of one folder, which must have one.
func readServices(path string) (services []flow.Service, err error) {
	if path, err = filepath.Abs(path); err != nil {
		return nil, err
	}
	first, err := readProject(path, "", io.Discard)
	if err != nil {
		return nil, err
	}

	for _, group := range first.groups {
		p, err := readProject(path, group, io.Discard)
		if err != nil {
			return nil, err
		}
		if p.template.Turns && p.group.Service.IsDurable() {
			services = append(services, flow.Service{Template: p.template, Group: p.group})
		}
	}

	if len(services) == 0 {
		return nil, exit.Usagef("%s has no service with turns", filepath.Join(path, settingsFile)).
			WithHint("its template needs `turns: true`, and its routeByShard `durable: true`")
	}
	return services, nil
}
