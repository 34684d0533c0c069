package cli

import (
	"archive/tar"
	"io"
	"path"
	"slices"
	"strings"
)

// warnOfEnvFiles names the files of a packed upload that usually hold passwords.
func (a *app) warnOfEnvFiles(source string, packed io.Reader) {
	const mostNamed = 3

	var names []string
	for archive := tar.NewReader(packed); len(names) <= mostNamed; {
		h, err := archive.Next()
		if err != nil {
			break
		}
		if h.Typeflag == tar.TypeReg && isEnvFile(path.Base(h.Name)) {
			names = append(names, cleanField(h.Name))
		}
	}
	if len(names) == 0 {
		return
	}

	if len(names) > mostNamed {
		names[mostNamed] = "more"
	}
	_, _ = printf(a.Err, "warning: the upload of %s includes %s, which nodes store unencrypted; keep passwords in secrets; a directory's .pacelineignore leaves files out\n",
		source, strings.Join(names, ", "))
}

func isEnvFile(name string) bool {
	isExample := slices.Contains([]string{".example", ".sample", ".template", ".dist"}, path.Ext(name))
	return path.Ext(name) == ".env" || (strings.HasPrefix(name, ".env.") && !isExample)
}
